import { assert } from '../../../../base/assert.ts';
import type { PopRequest } from '../../../../protocol/operations/pops.ts';
import type { RequestKey } from '../../../../protocol/request-key.ts';
import type { Session } from '../../../requests/session.ts';
import type { StoredResult } from '../../../state/stored-result.ts';
import type { GatedPop } from '../../controls/pop-gate.ts';
import type { ServedRequest } from '../by-key/pop-order.ts';
import type { KnownConsumer } from '../consumers/consumer-registry.ts';
import type { Refusal } from '../serving/outcome.ts';

/**
 *  - `ready`: the service is about to decide on it, or it is the heir of another pop.
 *  - `queued`: it waits for the budget to search a large topic.
 *  - `attempting`: it waits for a read or for an entry. Only in this state can it have a reservation.
 *  - `parked`: it waits for messages, or for its group's controls to allow some.
 *  - `returning`: it has got messages that its consumer may not have any more, and waits until they are visible again.
 *  - `closed`: it was answered, or needs no answer.
 */
export type PopState = 'ready' | 'queued' | 'attempting' | 'parked' | 'returning' | 'closed';

const NEXT_STATES: Readonly<Record<PopState, readonly PopState[]>> = {
  ready: ['queued', 'attempting', 'parked', 'returning', 'closed'],
  queued: ['ready'],
  attempting: ['ready'],
  parked: ['ready'],
  returning: ['closed'],
  closed: [],
};

const NEVER = (): boolean => false;

/** A pop, from its arrival to its answer. ../service.ts describes its life. */
export class OpenPop implements GatedPop {
  readonly session: Session;
  readonly requestId: number;
  /** The pop as the client has sent it, and as it is served: with the order and the limits of its group. */
  readonly asked: PopRequest;
  request: ServedRequest;
  /** null: the client cannot repeat it for the same answer. */
  readonly key: RequestKey | null;
  /** The key as one value, for maps. */
  readonly keyName: string | null;
  /** Time of its arrival, and the latest time of the answer, monotonic ms. */
  readonly arrivedMs: number;
  readonly endMs: number;
  #state: PopState = 'ready';
  /** Set when it first finds its topic. It never gets the messages of a later topic with the same name. */
  topicId: number | null = null;
  /** null until its first search. */
  consumer: KnownConsumer | null = null;
  /** Its last search left out the suspects, because its consumer had one. */
  isWithoutSuspects = false;
  /** Whether it must wait until its consumer has finished other messages (../consumers/push-caches.ts). */
  isSated: () => boolean = NEVER;
  /** The consumer has closed and wants no more messages, or it may not have them any more. */
  isEnded = false;

  /** The same request, repeated over another connection while this pop was being served. It gets the answer. */
  heir: OpenPop | null = null;
  /** The request was applied before, and its answer was lost. The next attempt repeats that answer. */
  earlier: StoredResult | null = null;
  /** The messages of the earlier answer are visible again or done, so the request is executed once more. */
  redo = false;

  /** Attempts that have failed since it was last parked. */
  failures = 0;
  /** Why its last attempt could not use its queue. That is the answer if no other queue has messages. */
  obstacle: Refusal | null = null;
  /** Where the topic's queues ended when its wait was over; null until that matters (overdue-pops.ts). */
  queueEnds: readonly number[] | null = null;

  constructor(
    session: Session,
    requestId: number,
    request: PopRequest,
    arrivedMs: number,
    endMs: number,
    key: RequestKey | null = null,
  ) {
    this.session = session;
    this.requestId = requestId;
    this.asked = request;
    this.request = request;
    this.key = key;
    this.keyName = key === null ? null : `${key.client} ${key.number}`;
    this.arrivedMs = arrivedMs;
    this.endMs = endMs;
  }

  get state(): PopState {
    return this.#state;
  }

  become(next: PopState): void {
    if (!NEXT_STATES[this.#state].includes(next)) assert(false, `a pop that is ${this.#state} cannot become ${next}`);
    this.#state = next;
  }

  /** The pop has ended or its connection has closed: messages taken for it are returned. */
  get isGone(): boolean {
    return this.isEnded || this.session.closed || this.session.isEnding;
  }
}

/** The pops that are not closed, by connection and by request key. */
export class OpenPops {
  readonly #bySession = new WeakMap<Session, Set<OpenPop>>();
  readonly #byKey = new Map<string, OpenPop>();

  add(pop: OpenPop): void {
    if (this.#bySession.get(pop.session)?.add(pop) === undefined) this.#bySession.set(pop.session, new Set([pop]));
  }

  of(session: Session): OpenPop[] {
    return [...(this.#bySession.get(session) ?? [])];
  }

  /** From here on, this pop is the one that is served for its request key. */
  serve(pop: OpenPop): void {
    const { keyName } = pop;
    if (keyName === null) return;
    assert(!this.#byKey.has(keyName), 'only one pop of a request key is served at a time');
    this.#byKey.set(keyName, pop);
  }

  /** The pop that is served for the request key of this one. */
  servedLike({ keyName }: OpenPop): OpenPop | undefined {
    return keyName === null ? undefined : this.#byKey.get(keyName);
  }

  close(pop: OpenPop): void {
    pop.become('closed');
    this.#bySession.get(pop.session)?.delete(pop);
    if (pop.keyName !== null && this.servedLike(pop) === pop) this.#byKey.delete(pop.keyName);
  }
}
