import { bool, list, map, oneOf, optional, u53, type Value } from '../schema.ts';
import { empty } from './connection.ts';
import { name, operation } from './operation.ts';

const retentionFields = {
  /**
   * A topic; `%DLQ%group` for the dead letters of a group; `%DLQ%*` for those of all groups without a setting of their
   * own.
   */
  name,
  /** How long each message is retained after it was stored, ms. */
  retentionMs: u53,
  /**
   * Maximum size of the messages that are retained longer than the log, at each broker group; above it the oldest are
   * deleted.
   */
  maxBytes: u53,
};
/** A setting to retain messages of a topic, or dead letters, longer than the log. */
const longerRetention = map(retentionFields);
export type LongerRetention = Value<typeof longerRetention>;

const retentionUse = map({
  ...retentionFields,
  /**
   * Currently retained as copies at the end of the log. Messages that the log still has in their original place are not
   * included.
   */
  keptBytes: u53,
  keptMessages: u53,
});
export type RetentionUse = Value<typeof retentionUse>;

/**
 * Results of jobs that were deleted before their time. All but `total` describes the last loss, and the retention at
 * that time.
 */
const lostResults = map({
  total: u53,
  logTimeMs: u53,
  /** `space`: the quota or the disks had no room. `unpacked`: the log was trimmed before they were copied out of it. */
  cause: oneOf('space', 'unpacked'),
  retentionMs: u53,
  maxBytes: u53,
});
export type LostResults = Value<typeof lostResults>;

/** The results of jobs in one broker group, and their retention. `lost` tells of a recent loss. */
export const resultsStatus = map({
  retentionMs: u53,
  maxBytes: u53,
  isDefault: bool,
  count: u53,
  keptBytes: u53,
  lost: optional(lostResults),
});
export type ResultsStatus = Value<typeof resultsStatus>;

export const retentionSet = operation(98, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  isCreation: true,
  isRemembered: true,
  request: longerRetention,
  response: empty,
});
export const retentionRemove = operation(99, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  isRemembered: true,
  request: map({ name }),
  response: empty,
});
export const retentionList = operation(100, {
  needs: { cluster: 'Get' },
  answeredBy: 'currentLeader',
  request: empty,
  response: map({ retentions: list(retentionUse) }),
});
