import { bool, list, map, nullable, optional, text, u16, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

/** How far a leader has archived its log. */
export const archiveProgress = map({
  /** Name of the history; '': it has none yet. */
  history: text,
  /** Age of the newest moment up to which everything is archived. */
  lagMs: u53,
  lagBytes: u53,
  /** Times since the start of the process that retention removed log before it was archived. */
  gaps: u53,
  /** Why uploads or pruning fail, or that objects are lost; '': all is well. */
  error: text,
  /**
   * Time since the leader found all objects that a restore of the present needs. Missing: it has not checked that yet.
   */
  checkAgeMs: optional(u53),
});
export type ArchiveProgress = Value<typeof archiveProgress>;

/**
 * Asks for an upload of everything that was acknowledged until `logTimeMs`; 0: until now. Repeat it with the answer's
 * time until `isDone`.
 */
export const archiveSync = operation(210, {
  needs: { cluster: 'Update' },
  answeredBy: 'currentLeader',
  request: map({ logTimeMs: u53 }),
  response: map({ logTimeMs: u53, isDone: bool, progress: nullable(archiveProgress) }),
});

/**
 * A group was restored to this log time, and waits for `cluster resume`. `missing`: its replicas that do not vote yet.
 */
export const suspension = map({ restoredToMs: u53, missing: list(u16, 64) });
export type Suspension = Value<typeof suspension>;

/**
 * Ends the suspension of a restored broker group, unless `isCheck`. The answer has the suspension as it was; null:
 * there was none. A group that has stopped for another site resumes only with `takesBack`, and then shifts its offsets,
 * unless `keepsOffsets`.
 */
export const clusterResume = operation(211, {
  needs: { cluster: 'Update' },
  answeredBy: 'leader',
  request: map({ isCheck: bool, takesBack: optional(bool), keepsOffsets: optional(bool) }),
  response: map({
    held: nullable(suspension),
    /**
     * Delayed messages and retries that were due when this request ended the suspension; null: they were not counted.
     */
    overdue: nullable(u53),
    /** The group had stopped for another site when the request came. */
    isSuperseded: optional(bool),
  }),
});

export const MAX_SIGNATURES = 8;

const siteProof = map({ generation: u53, signatures: list(name, MAX_SIGNATURES) });
export type SiteProof = Value<typeof siteProof>;

/**
 * For a client that finds a leader of one broker group at each of two sites. It gives the `challenge` of the lower
 * generation to the higher one, and carries the `proof` back. Only a leader answers, also one that is barred. A valid
 * proof of a higher generation stops this broker group. The answer has a `proof` for the given `challenge`, unless the
 * group has stopped.
 */
export const siteStanding = operation(215, {
  needs: 'login',
  answeredBy: 'any',
  request: map({ challenge: optional(name), proof: optional(siteProof) }),
  response: map({ generation: u53, isStopped: bool, challenge: name, proof: optional(siteProof) }),
});
