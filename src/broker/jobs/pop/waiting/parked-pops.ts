import { assert } from '../../../../base/assert.ts';
import type { Task } from '../../../../base/task.ts';
import type { TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { Deadline } from '../../../requests/deadlines.ts';
import { isKeyed } from '../by-key/pop-order.ts';
import type { OpenPop } from './open-pop.ts';
import { MAX_OVERDUE_MS } from './overdue-pops.ts';

/** The parked pops of one group on one topic, oldest first. */
interface ParkingLot {
  readonly topicId: number;
  readonly group: string;
  /** Each with the end of its wait. */
  readonly pops: Map<OpenPop, Alarm>;
  /** Number of those whose wait is over (overdue-pops.ts). */
  overdue: number;
}

/** The order in which pops are served. Overdue ones come first, however often they were woken in vain. */
function inLine({ pops, overdue }: ParkingLot): Iterable<OpenPop> {
  return overdue === 0 ? pops.keys() : [...pops.keys()].sort((a, b) => a.endMs - b.endMs);
}

/** @param hasBudget the caller spreads its attempts over turns, and needs to see whether the pop is parked again */
type Resume = (pop: OpenPop, hasBudget: boolean) => void;
/** Selects the pops that an event wakes. */
type Wanted = (pop: OpenPop) => boolean;
const ALL: Wanted = () => true;

/**
 * An idle worker pops again as soon as its long wait is over. Workers that have started together would do so together
 * for ever, and delay the jobs of all others each time. So these waits end `apartMs` apart. The greatest delay is well
 * below the time that a client allows for the answer.
 */
export const IDLE_WAITS = { fromMs: 5_000, apartMs: 1, maxDelayMs: 1_000 } as const;

const isOfIdleWorker = ({ request, arrivedMs, endMs }: OpenPop): boolean =>
  request.consumer?.kind === 'handler' && endMs - arrivedMs >= IDLE_WAITS.fromMs;

class Alarm implements Deadline {
  readonly #due: () => void;
  dueMs = 0;
  slot = -1;
  /** For the alarm of a pop: it was parked after the end of its wait. */
  isOverdue = false;

  constructor(due: () => void) {
    this.#due = due;
  }

  due(): void {
    this.#due();
  }
}

/**
 * The pops that have found no message and wait for one (long polling). Events and alarms wake them, and ../service.ts
 * then searches again.
 *
 * They are listed by topic and group, since any queue of a topic may serve them. One message wakes one pop of a group,
 * not all. An event of one group looks at no other group's pops: with thousands of groups on a topic, that would take
 * quadratic time.
 */
export class ParkedPops {
  readonly #context: BrokerContext;
  readonly #resume: Resume;
  readonly #byTopic = new Map<number, Map<string, ParkingLot>>();
  readonly #ofGroup = new Map<string, Set<ParkingLot>>();
  /**
   * When messages become visible again, by topic id and group. With an alarm for each pop, thousands would search at
   * that time.
   */
  readonly #visible = new Map<string, Alarm>();
  /** The topics and groups that the present run of entries has changed. wakeGrown() wakes their pops after it. */
  readonly #grown = new Set<number>();
  readonly #changedGroups = new Set<string>();
  #size = 0;
  /** Groups, and whole topics, whose pops are still to be woken. */
  readonly #dueGroups = new Map<ParkingLot, Wanted>();
  readonly #dueTopics = new Set<number>();
  #waking = false;
  /** Monotonic ms at which the wait of another idle worker may end. */
  #nextIdleEndMs = 0;

  constructor(context: BrokerContext, resume: Resume) {
    this.#context = context;
    this.#resume = resume;
  }

  get size(): number {
    return this.#size;
  }

  /**
   * @param visibleInMs ms until messages become visible again for it
   * @returns false if too many pops are parked, or its time is over
   */
  park(pop: OpenPop, topic: TopicState, visibleInMs: number): boolean {
    return this.#park(pop, topic, visibleInMs, pop.endMs);
  }

  /** Parks a pop whose wait is over, but which must not get an empty answer yet (overdue-pops.ts). */
  parkOverdue(pop: OpenPop, topic: TopicState, visibleInMs: number): boolean {
    return this.#park(pop, topic, visibleInMs, pop.endMs + MAX_OVERDUE_MS);
  }

  #park(pop: OpenPop, topic: TopicState, visibleInMs: number, untilMs: number): boolean {
    const { limits, clock, deadlines } = this.#context;
    const leftMs = untilMs - clock.monotonicMs();
    if (leftMs <= 0 || this.#size >= limits.maxWaiters) return false;
    const { group } = pop.request;
    let maySpread = isOfIdleWorker(pop);
    const end = new Alarm(() => {
      const delayMs = maySpread ? this.#takeIdleEnd(pop) : 0;
      maySpread = false;
      if (delayMs > 0) deadlines.set(end, delayMs);
      else if (this.release(pop)) this.#resume(pop, false);
    });
    pop.become('parked');
    pop.topicId = topic.id;
    const lot = this.#lotOf(topic.id, group);
    lot.pops.set(pop, end);
    end.isOverdue = untilMs > pop.endMs;
    if (end.isOverdue) lot.overdue++;
    this.#size++;
    deadlines.set(end, Math.max(1, leftMs));
    // The alarm is also set if this pop's wait ends before it: pops with the same request stay parked without a search
    // of their own, and may wait longer.
    if (visibleInMs < limits.maxPullWaitMs) this.#visibleIn(topic, group, visibleInMs);
    return true;
  }

  /** @returns ms until the wait of an idle worker ends, whose time is over now */
  #takeIdleEnd({ endMs }: OpenPop): number {
    const nowMs = this.#context.clock.monotonicMs();
    const delayMs = Math.max(0, this.#nextIdleEndMs - nowMs) % IDLE_WAITS.maxDelayMs;
    this.#nextIdleEndMs = nowMs + delayMs + IDLE_WAITS.apartMs;
    // After a stall of the leader, the client has little time left.
    return Math.min(delayMs, endMs + IDLE_WAITS.maxDelayMs - nowMs);
  }

  #lotOf(topicId: number, group: string): ParkingLot {
    const ofTopic = this.#byTopic.get(topicId) ?? new Map<string, ParkingLot>();
    let lot = ofTopic.get(group);
    if (lot === undefined) {
      lot = { topicId, group, pops: new Map(), overdue: 0 };
      this.#byTopic.set(topicId, ofTopic.set(group, lot));
      this.#ofGroup.getOrInsertComputed(group, () => new Set()).add(lot);
    }
    return lot;
  }

  hasAny(topicId: number): boolean {
    return this.#byTopic.has(topicId);
  }

  /** The parked pops of each group on a topic, in their order; none if there are more groups than `maxGroups`. */
  lotsOf(topicId: number, maxGroups: number): Iterable<OpenPop>[] {
    const lots = this.#byTopic.get(topicId);
    const lines: Iterable<OpenPop>[] = [];
    if (lots !== undefined && lots.size <= maxGroups) for (const lot of lots.values()) lines.push(inLine(lot));
    return lines;
  }

  /** In the order in which they are served. */
  of(topicId: number, group: string): Iterable<OpenPop> {
    const lot = this.#byTopic.get(topicId)?.get(group);
    return lot === undefined ? [] : inLine(lot);
  }

  grew(topicId: number): void {
    if (this.#byTopic.has(topicId)) this.#grown.add(topicId);
  }

  isWaitedFor(group: string): boolean {
    return this.#ofGroup.has(group);
  }

  /** The group's offsets were moved, or members have taken it over. Costs one look-up if none of its pops is parked. */
  groupChanged(group: string): void {
    if (this.#ofGroup.has(group)) this.#changedGroups.add(group);
  }

  wakeGrown(): void {
    if (this.#changedGroups.size + this.#grown.size === 0) return;
    for (const group of this.#changedGroups)
      for (const lot of this.#ofGroup.get(group) ?? []) this.#dueGroups.set(lot, ALL);
    for (const topicId of this.#grown) this.#dueTopics.add(topicId);
    // Even an empty set gets a new table when it is cleared.
    if (this.#changedGroups.size > 0) this.#changedGroups.clear();
    this.#grown.clear();
    this.#beginWaking();
  }

  /** Releases the parked pops of a topic, over several turns if they are many. */
  releaseTopic(topicId: number, released: (pop: OpenPop) => void): void {
    const ofTopic = this.#byTopic.get(topicId);
    if (ofTopic !== undefined) this.#context.scheduler.spawn(this.#release([ofTopic], released), { priority: 'apply' });
  }

  /** A reservation of the group has ended, or a place under its limit is free. */
  wakeGroup(topicId: number, group: string): void {
    this.#wake(topicId, group, ALL);
  }

  /**
   * An acknowledgement may have freed a queue or a key for the next delivery in order, or a consumer for the next
   * suspect.
   */
  wakeOrdered(topic: string, group: string): void {
    this.#wake(
      this.#context.state.topics.named(topic)?.id ?? 0,
      group,
      ({ request, isWithoutSuspects }) => request.ordered || isKeyed(request) || isWithoutSuspects,
    );
  }

  /** Messages become visible again in `delayMs`, which may be sooner than the parked pops expect. */
  visibleIn(name: string, group: string, delayMs: number): void {
    const topic = this.#context.state.topics.named(name);
    if (topic !== undefined && this.#byTopic.has(topic.id)) this.#visibleIn(topic, group, delayMs);
  }

  #visibleIn(topic: TopicState, group: string, delayMs: number): void {
    const { clock, deadlines } = this.#context;
    const topicId = topic.id;
    const key = `${topicId} ${group}`;
    let visible = this.#visible.get(key);
    if (visible === undefined) {
      visible = new Alarm(() => {
        this.#visible.delete(key);
        this.wakeGroup(topicId, group);
      });
      this.#visible.set(key, visible);
    } else if (visible.dueMs <= clock.monotonicMs() + delayMs) return;
    deadlines.set(visible, Math.max(1, delayMs));
  }

  #wake(topicId: number, group: string, wanted: Wanted): void {
    // All pops of a topic that has grown are woken at the end of this run of entries, and one search is enough.
    if (this.#grown.has(topicId)) return;

    const lot = this.#byTopic.get(topicId)?.get(group);
    if (lot === undefined) return;
    this.#dueGroups.set(lot, this.#dueGroups.has(lot) ? ALL : wanted);
    this.#beginWaking();
  }

  /**
   * Only one wake runs, over several turns if the pops are many. A pop that is refused while it is being woken wakes
   * the others: nested, these calls would take quadratic time and exhaust the stack.
   */
  #beginWaking(): void {
    if (this.#waking) return;
    this.#waking = true;
    const { scheduler, signal } = this.#context;
    scheduler.spawn(this.#wakeDue(), { priority: 'apply', signal });
  }

  /** Works in rounds. What becomes due during one waits for the next, so that busy groups do not hold up the others. */
  *#wakeDue(): Task {
    try {
      while (this.#dueGroups.size + this.#dueTopics.size > 0) {
        for (const lot of [...this.#dueGroups.keys()]) {
          const wanted = this.#dueGroups.get(lot) as Wanted;
          this.#dueGroups.delete(lot);
          yield* this.#wakeParked(lot, wanted);
        }
        for (const topicId of [...this.#dueTopics]) {
          this.#dueTopics.delete(topicId);
          for (const lot of [...(this.#byTopic.get(topicId)?.values() ?? [])]) yield* this.#wakeParked(lot, ALL);
        }
      }
    } finally {
      this.#waking = false;
    }
  }

  *#wakeParked({ topicId, group }: ParkingLot, wanted: Wanted): Task {
    const served = new Set<number>();
    // The entry is replaced when its last pop is woken and parked again.
    for (const pop of [...this.of(topicId, group)]) {
      // If a pop finds nothing, pops with the same request would find nothing either: they stay parked. This number
      // stands for what matters of a request: its queue, and one of the three orders.
      const asked = 3 * pop.request.queueId + (pop.request.byKey === undefined ? Number(pop.request.ordered) : 2);
      // It may have been closed or answered between two steps, or as a consequence of an earlier pop in this loop.
      const wakes = !served.has(asked) && wanted(pop) && !pop.isSated() && this.release(pop);
      if (wakes) this.#resume(pop, true);
      if (wakes && pop.state === 'parked' && !pop.isWithoutSuspects && !pop.isSated()) served.add(asked);
      if (this.#context.scheduler.shouldYield(wakes ? undefined : 1)) yield;
    }
  }

  /** Wakes all pops, over several turns if they are many. */
  wakeAll(): void {
    const resume = (pop: OpenPop): void => this.#resume(pop, false);
    this.#context.scheduler.spawn(this.#release([...this.#byTopic.values()], resume), { priority: 'apply' });
  }

  *#release(ofTopics: readonly ReadonlyMap<string, ParkingLot>[], released: (pop: OpenPop) => void): Task {
    for (const ofTopic of ofTopics) {
      for (const pop of [...ofTopic.values()].flatMap(({ pops }) => [...pops.keys()])) {
        // Answered between two steps, or as a consequence of an earlier pop in this loop.
        if (!this.release(pop)) continue;
        released(pop);
        if (this.#context.scheduler.shouldYield()) yield;
      }
    }
  }

  /** Makes a parked pop ready. @returns false if it was not parked */
  release(pop: OpenPop): boolean {
    if (pop.state !== 'parked') return false;
    const lot = this.#byTopic.get(pop.topicId as number)?.get(pop.request.group);
    const end = lot?.pops.get(pop);
    assert(lot !== undefined && end !== undefined, 'a parked pop is in the lot of its group and topic');
    pop.become('ready');
    this.#context.deadlines.remove(end);
    lot.pops.delete(pop);
    if (end.isOverdue) lot.overdue--;
    this.#size--;
    if (lot.pops.size === 0) this.#removeLot(lot);
    return true;
  }

  #removeLot(lot: ParkingLot): void {
    const ofTopic = this.#byTopic.get(lot.topicId);
    if (ofTopic?.delete(lot.group) === true && ofTopic.size === 0) this.#byTopic.delete(lot.topicId);
    const ofGroup = this.#ofGroup.get(lot.group);
    if (ofGroup?.delete(lot) === true && ofGroup.size === 0) this.#ofGroup.delete(lot.group);
  }
}
