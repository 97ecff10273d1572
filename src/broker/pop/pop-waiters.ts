import { Effort, type InPieces } from '../../base/in-pieces.ts';
import type { PopRequest } from '../../protocol/operations/pops.ts';
import type { RequestKey } from '../../protocol/request-key.ts';
import type { BrokerContext } from '../context.ts';
import type { Deadline } from '../deadlines.ts';
import { inTurns } from '../in-turns.ts';
import type { Session } from '../session.ts';
import type { TopicState } from '../topics.ts';

const US_PER_RELEASE = 5;
/** A woken pop may read messages and propose an entry. */
const US_PER_WAKE = 25;
const US_PER_LOOK = 0.1;

type Wanted = (waiter: PopWaiter) => boolean;
const ALL: Wanted = () => true;

/** A pop without an answer: it is being served, or held until there are messages. */
export class PopWaiter implements Deadline {
  readonly session: Session;
  readonly requestId: number;
  readonly request: PopRequest;
  /** null: the client cannot repeat it for the same answer. */
  readonly key: RequestKey | null;
  /** The same pop, repeated over another connection while this one was being served. It gets the answer. */
  heir: PopWaiter | null = null;
  /** An earlier attempt was answered, but its messages are visible again or done: the pop is executed once more. */
  redo = false;
  /** Latest time of the answer, monotonic ms. */
  readonly endMs: number;
  /** Attempts to serve it. */
  tries = 0;
  /** The consumer has closed and wants no more messages, or it may not have them any more. */
  ended = false;
  topicId = 0;
  dueMs = 0;
  slot = -1;
  home: PopWaiters | null = null;

  constructor(session: Session, requestId: number, request: PopRequest, waitMs: number, nowMs: number, key: RequestKey | null = null) {
    this.session = session;
    this.requestId = requestId;
    this.request = request;
    this.key = key;
    this.endMs = nowMs + waitMs;
  }

  due(): void {
    this.home?.timedOut(this);
  }

  /** The pop has ended or its connection has closed: messages taken for this pop are returned. */
  get isGone(): boolean {
    return this.ended || this.session.closed;
  }
}

/**
 * Fires when messages of a group become visible again on a topic. The group's held pops share it: with a timer each, thousands of them
 * would all scan the invisible messages.
 */
class VisibleAgain implements Deadline {
  readonly #due: () => void;
  dueMs = 0;
  slot = -1;

  constructor(due: () => void) {
    this.#due = due;
  }

  due(): void {
    this.#due();
  }
}

/** Held pops by topic, since any queue of a topic may serve them. One message wakes one pop of a group, not all. */
export class PopWaiters {
  readonly #context: BrokerContext;
  readonly #resume: (waiter: PopWaiter, last: boolean) => void;
  /** Oldest first. */
  readonly #byTopic = new Map<number, Set<PopWaiter>>();
  readonly #bySession = new Map<Session, Set<PopWaiter>>();
  /** Number of held pops by group. */
  readonly #ofGroup = new Map<string, number>();
  /** Armed timers, by topic id and group. */
  readonly #visible = new Map<string, VisibleAgain>();
  readonly #grown = new Set<number>();
  #changedGroups = new Set<string>();
  #size = 0;
  /** The pops that are still to be woken, by topic id. */
  readonly #toWake = new Map<number, Wanted>();
  #waking = false;

  constructor(context: BrokerContext, resume: (waiter: PopWaiter, last: boolean) => void) {
    this.#context = context;
    this.#resume = resume;
  }

  get size(): number {
    return this.#size;
  }

  /** @param visibleInMs ms until messages become visible again for it @returns false if too many pops are held, or its time is over */
  hold(waiter: PopWaiter, topic: TopicState, visibleInMs: number): boolean {
    const { limits, clock, deadlines } = this.#context;
    const leftMs = waiter.endMs - clock.monotonicMs();
    if (leftMs <= 0 || this.#size >= limits.maxWaiters) return false;
    let ofTopic = this.#byTopic.get(topic.id);
    if (ofTopic === undefined) {
      ofTopic = new Set();
      this.#byTopic.set(topic.id, ofTopic);
    }
    ofTopic.add(waiter);
    const ofSession = this.#bySession.get(waiter.session);
    if (ofSession === undefined) this.#bySession.set(waiter.session, new Set([waiter]));
    else ofSession.add(waiter);
    const { group } = waiter.request;
    this.#ofGroup.set(group, (this.#ofGroup.get(group) ?? 0) + 1);
    waiter.tries = 0;
    waiter.topicId = topic.id;
    waiter.home = this;
    this.#size++;
    deadlines.set(waiter, Math.max(1, leftMs));
    if (visibleInMs < leftMs) this.#visibleIn(topic.id, group, visibleInMs);
    return true;
  }

  grew(topicId: number): void {
    if (this.#byTopic.has(topicId)) this.#grown.add(topicId);
  }

  isWaitedFor(group: string): boolean {
    return this.#ofGroup.has(group);
  }

  /** The group's offsets were moved, or members have taken it over. Costs one look-up if none of its pops is held. */
  groupChanged(group: string): void {
    if (this.#ofGroup.has(group)) this.#changedGroups.add(group);
  }

  wakeGrown(): void {
    if (this.#changedGroups.size > 0) {
      const changed = this.#changedGroups;
      this.#changedGroups = new Set();
      const isChanged: Wanted = ({ request }) => changed.has(request.group);
      for (const topicId of this.#byTopic.keys()) this.#note(topicId, isChanged);
    }
    if (this.#grown.size > 0) {
      for (const topicId of this.#grown) this.#note(topicId, ALL);
      this.#grown.clear();
    }
    this.#beginWaking();
  }

  /** Releases the held pops of a topic, over several turns if they are many. */
  releaseTopic(topicId: number, released: (waiter: PopWaiter) => void): void {
    const ofTopic = this.#byTopic.get(topicId);
    if (ofTopic !== undefined) inTurns(this.#context.clock, this.#release([ofTopic], released));
  }

  wakeTopic(topicId: number): void {
    this.#wake(topicId, ALL);
  }

  /** An acknowledgement may have freed a queue for the next delivery in order. */
  wakeOrdered(topic: string, group: string): void {
    this.#wakeNamed(topic, group, ({ request }) => request.ordered);
  }

  /** Messages become visible again in `delayMs`, which may be sooner than the held pops expect. */
  visibleIn(topic: string, group: string, delayMs: number): void {
    const topicId = this.#context.state.topics.named(topic)?.id ?? 0;
    if (this.#byTopic.has(topicId)) this.#visibleIn(topicId, group, delayMs);
  }

  #visibleIn(topicId: number, group: string, delayMs: number): void {
    const { clock, deadlines } = this.#context;
    const key = `${topicId} ${group}`;
    let visible = this.#visible.get(key);
    if (visible === undefined) {
      visible = new VisibleAgain(() => {
        this.#visible.delete(key);
        this.#wake(topicId, ({ request }) => request.group === group);
      });
      this.#visible.set(key, visible);
    } else if (visible.dueMs <= clock.monotonicMs() + delayMs) return;
    deadlines.set(visible, Math.max(1, delayMs));
  }

  #wakeNamed(topic: string, group: string, wanted: Wanted): void {
    const topicId = this.#context.state.topics.named(topic)?.id ?? 0;
    this.#wake(topicId, (waiter) => waiter.request.group === group && wanted(waiter));
  }

  #wake(topicId: number, wanted: Wanted): void {
    this.#note(topicId, wanted);
    this.#beginWaking();
  }

  #note(topicId: number, wanted: Wanted): void {
    if (this.#byTopic.has(topicId)) this.#toWake.set(topicId, this.#toWake.has(topicId) ? ALL : wanted);
  }

  /**
   * Only one wake runs, over several turns if the pops are many. A pop that is refused while it is being woken wakes the others: nested,
   * these calls would take quadratic time and exhaust the stack.
   */
  #beginWaking(): void {
    if (!this.#waking && this.#toWake.size > 0) inTurns(this.#context.clock, this.#wakeNoted(new Effort()));
  }

  /** A topic that is noted during its wake gets another one. */
  *#wakeNoted(effort: Effort): InPieces {
    this.#waking = true;
    try {
      for (const [topicId, wanted] of this.#toWake) {
        this.#toWake.delete(topicId);
        const ofTopic = this.#byTopic.get(topicId);
        if (ofTopic !== undefined) yield* this.#wakeOnce(ofTopic, wanted, effort);
      }
    } finally {
      this.#waking = false;
    }
  }

  *#wakeOnce(ofTopic: ReadonlySet<PopWaiter>, wanted: Wanted, effort: Effort): InPieces {
    const served = new Set<string>();
    let lastServed: PopRequest | null = null;
    for (const waiter of [...ofTopic]) {
      if (effort.spend(US_PER_LOOK)) yield;
      // Closed or answered between two pieces, or as a consequence of an earlier pop in this loop.
      if (waiter.slot < 0) continue;
      // If a pop finds nothing, pops with the same request would find nothing either: they stay held.
      const { group, queueId, ordered } = waiter.request;
      // Saves building and hashing a string for each of thousands of equal pops.
      if (lastServed?.group === group && lastServed.queueId === queueId && lastServed.ordered === ordered) continue;
      const asked = `${queueId} ${ordered} ${group}`;
      if (served.has(asked) || !wanted(waiter)) continue;
      this.#drop(waiter);
      this.#resume(waiter, false);
      if (waiter.slot >= 0) {
        served.add(asked);
        lastServed = waiter.request;
      }
      if (effort.spend(US_PER_WAKE)) yield;
    }
  }

  timedOut(waiter: PopWaiter): void {
    this.#drop(waiter);
    this.#resume(waiter, this.#context.clock.monotonicMs() >= waiter.endMs);
  }

  /** Ends the wait of all pops, over several turns if they are many. */
  wakeAll(): void {
    const resume = (waiter: PopWaiter): void => this.#resume(waiter, true);
    inTurns(this.#context.clock, this.#release([...this.#byTopic.values()], resume));
  }

  *#release(ofTopics: readonly Set<PopWaiter>[], released: (waiter: PopWaiter) => void): InPieces {
    const effort = new Effort();
    for (const ofTopic of ofTopics) {
      for (const waiter of [...ofTopic]) {
        // Answered between two pieces, or as a consequence of an earlier pop in this loop.
        if (!ofTopic.has(waiter)) continue;
        this.#drop(waiter);
        released(waiter);
        if (effort.spend(US_PER_RELEASE)) yield;
      }
    }
  }

  /** Releases a pop. @returns whether it was held */
  release(waiter: PopWaiter): boolean {
    const held = waiter.slot >= 0;
    if (held) this.#drop(waiter);
    return held;
  }

  /** Releases the held pops of a session. @returns them */
  dropSession(session: Session): PopWaiter[] {
    const dropped = [...(this.#bySession.get(session) ?? [])];
    for (const waiter of dropped) this.#drop(waiter);
    return dropped;
  }

  #drop(waiter: PopWaiter): void {
    this.#context.deadlines.remove(waiter);
    const ofTopic = this.#byTopic.get(waiter.topicId);
    if (ofTopic === undefined || !ofTopic.delete(waiter)) return;
    this.#size--;
    const { group } = waiter.request;
    const ofGroup = (this.#ofGroup.get(group) ?? 0) - 1;
    if (ofGroup > 0) this.#ofGroup.set(group, ofGroup);
    else this.#ofGroup.delete(group);
    if (ofTopic.size === 0) this.#byTopic.delete(waiter.topicId);
    const { session } = waiter;
    const ofSession = this.#bySession.get(session);
    ofSession?.delete(waiter);
    if (ofSession?.size === 0) this.#bySession.delete(session);
  }
}
