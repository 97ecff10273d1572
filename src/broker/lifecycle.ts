import type { Session } from './requests/session.ts';

/**
 * Events that the broker passes to its services, in the order of lifecycleOrder(). A service implements those that it
 * needs.
 */
export interface Lifecycle {
  /**
   * This replica leads and has applied everything that earlier leaders acknowledged. Called before afterApply(), and
   * again only after leadershipLost().
   */
  becameReady?(): void;
  /**
   * A run of entries has been applied, on a leader or a follower. Work that the entries have caused begins here, not
   * within apply.
   */
  afterApply?(): void;
  /**
   * A term in which this replica led has ended, whether it became ready or not, or the leader was barred. Drop
   * everything that only a leader has.
   */
  leadershipLost?(): void;
  /** The session is no longer congested. */
  drained?(session: Session): void;
  /** The session's connection is closed. */
  closed?(session: Session): void;
  /**
   * The broker stops: end all timers and paused work. leadershipLost() need not have been called, and may still follow.
   */
  close?(): void;
}
