import { bool, list, map, oneOf, u53, u53OrNone, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';

const kind = oneOf('client', 'namespace');
const quotaFields = {
  kind,
  /** A client id, or a prefix of client ids followed by `*`. A namespace is the part before `%` in a topic's name. */
  name,
  /** True: each matching client has these limits for itself. False: all matching clients share them. Clients only. */
  each: bool,
  /** Bytes of sent batches, at the leader of each broker group. */
  bytesPerSecond: u53OrNone,
  messagesPerSecond: u53OrNone,
  /** At each broker. Clients only. */
  connections: u53OrNone,
  /** Namespaces only. */
  topics: u53OrNone,
};
/** Limits for the use of a broker group by a client, or by everything in a namespace; −1 = no limit. */
const quota = map(quotaFields);
export type Quota = Value<typeof quota>;

const quotaUse = map({
  ...quotaFields,
  /** Number of connections, or topics, at the broker that responds. */
  used: u53,
  /**
   * Number of sends, connections and topics that this broker rejected since it became leader, or since its process
   * started.
   */
  refused: u53,
});
export type QuotaUse = Value<typeof quotaUse>;

export const quotaSet = operation(95, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  isCreation: true,
  isRemembered: true,
  request: quota,
  response: empty,
});
export const quotaRemove = operation(96, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  isRemembered: true,
  request: map({ kind, name }),
  response: empty,
});
export const quotaList = operation(97, {
  needs: { cluster: 'Get' },
  answeredBy: 'currentLeader',
  request: empty,
  response: map({ quotas: list(quotaUse) }),
});
