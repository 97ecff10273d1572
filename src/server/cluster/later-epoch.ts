import type { Clock } from '../../io/clock.ts';

/**
 * A replica that has known no leader since its start stops after this time. A working leader reaches it within two
 * seconds.
 */
const STARTING_GRACE_MS = 8_000;
/** A replica that has lost its leader stops after this time: it may only be cut off. */
const RUNNING_GRACE_MS = 60_000;
/**
 * A refused peer is dialled again within 1.5 s. After this time without an answer, the recovered replica counts as
 * gone.
 */
const GONE_MS = 4_000;

/**
 * Decides whether a member stops because a recovered replica (`raft recover`) has taken the address of another member.
 * A later epoch alone proves nothing, since anybody can recover a copy. So the member stops only if its own group stays
 * without a leader, too.
 */
export class LaterEpoch {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #leader: () => { readonly isKnown: boolean; readonly wasKnown: boolean };
  #answeredMs = Number.NEGATIVE_INFINITY;
  /** Since when the recovered replica answers and no leader is known. */
  #sinceMs = 0;

  constructor(
    clock: Pick<Clock, 'monotonicMs'>,
    leader: () => { readonly isKnown: boolean; readonly wasKnown: boolean },
  ) {
    this.#clock = clock;
    this.#leader = leader;
  }

  /** A replica of a later epoch has answered at the address of a member. @returns whether this replica must stop */
  answeredAsMember(): boolean {
    const nowMs = this.#clock.monotonicMs();
    const { isKnown, wasKnown } = this.#leader();
    if (isKnown || nowMs - this.#answeredMs > GONE_MS) this.#sinceMs = nowMs;
    this.#answeredMs = nowMs;
    return nowMs - this.#sinceMs >= (wasKnown ? RUNNING_GRACE_MS : STARTING_GRACE_MS);
  }

  /**
   * Whether this replica may only answer the requests of others. Two replicas that were given up for lost and return
   * with their directories would otherwise elect a leader beside the recovered one.
   */
  get barsCampaign(): boolean {
    return this.#clock.monotonicMs() - this.#answeredMs <= GONE_MS && !this.#leader().wasKnown;
  }
}
