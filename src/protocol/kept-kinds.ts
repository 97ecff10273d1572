/**
 * The kinds of messages that a broker group keeps beyond the time of its log. Retention copies each kind before it
 * deletes a segment (src/broker/storage/retention/relocation/relocation.ts), and the removal of a group looks for each
 * (src/client/admin/topics/group-remains.ts). Both have a table by this type, so neither compiles until it handles a further
 * kind. Retention copies in this order.
 */
export const KEPT_KINDS = [
  'backlogs',
  'deadLetters',
  'extendedRetentions',
  'results',
  'openTransactions',
  'delayed',
] as const;
export type KeptKind = (typeof KEPT_KINDS)[number];
