/**
 * An operator's decision about a whole broker group. `drained`: new topics get no queues here. `removed`: the same, and
 * the group has left the cluster until it is opened again. Order and numbers are stored in the log.
 */
export const GROUP_MARKS = ['open', 'drained', 'removed'] as const;
export type GroupMark = (typeof GROUP_MARKS)[number];

/** For a broker group that runs although it was removed while it was down. */
export const givenUpRemedy = (brokerName: string): string =>
  `stop its replicas, or take it back with \`ledgermq cluster drain ${brokerName} --undo\``;
