import type { Clock } from '../../../io/clock.ts';
import type { FirstCatchUp } from './first-catch-up.ts';

/** Enough to elect a leader, and to compare the users with another group and take over its changes. */
const MAX_WAIT_MS = 5_000;

/**
 * Reports how far this broker can trust its copy of the users after its start. While it or its whole group was down,
 * users may have been created, deleted or changed.
 */
export class UserKnowledge {
  readonly #clock: Clock;
  readonly #catchUp: Pick<FirstCatchUp, 'isDone'>;
  readonly #mayLackUsers: () => boolean;
  readonly #startedMs: number;

  /** @param mayLackUsers whether another group may have newer users */
  constructor(clock: Clock, catchUp: Pick<FirstCatchUp, 'isDone'>, mayLackUsers: () => boolean) {
    this.#clock = clock;
    this.#catchUp = catchUp;
    this.#mayLackUsers = mayLackUsers;
    this.#startedMs = clock.monotonicMs();
  }

  /** Whether a login that fails now will also fail later. */
  get isComplete(): boolean {
    return this.#catchUp.isDone && (this.#hasWaited || !this.#mayLackUsers());
  }

  /**
   * Whether logins must wait, because a deleted user could still log in. The wait ends after MAX_WAIT_MS, since clients
   * need this broker even if all other broker groups are down.
   */
  get isAwaited(): boolean {
    return !this.#hasWaited && !this.isComplete;
  }

  get #hasWaited(): boolean {
    return this.#clock.monotonicMs() - this.#startedMs >= MAX_WAIT_MS;
  }
}
