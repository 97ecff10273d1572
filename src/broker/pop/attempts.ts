import { unreachable } from '../../base/assert.ts';
import { MAX_POP_MESSAGES, type PopRequest } from '../../protocol/operations/pops.ts';
import type { BrokerContext } from '../context.ts';
import type { Permit } from '../controls/pop-gate.ts';
import type { PendingCommands } from '../proposals/pending-commands.ts';
import type { Reader, ReadResult } from '../pull/reader.ts';
import type { PlainCommand } from '../state/commands.ts';
import type { QueueState } from '../topics/state.ts';
import { forgetPops } from './abandoned-pops.ts';
import { KeyIndex } from './by-key/key-index.ts';
import { type Choice, KeyedPops } from './by-key/keyed-pops.ts';
import { type Checkpoint, Phase } from './checkpoints.ts';
import type { ConsumerRegistry, KnownConsumer } from './consumer-registry.ts';
import type { Chosen, PopDeliveries } from './deliveries.ts';
import type { OpenPop } from './open-pop.ts';
import { type Done, RETRY, refusal, TAKEN } from './outcome.ts';
import { commandOf, type Plan, Room, type Take } from './plans.ts';
import type { PopDeadLetters } from './pop-dead-letters.ts';
import { type PopQueue, placeOf } from './pop-queue.ts';
import { bytesOf, failing, type PopReads, type Range, rangeIn } from './pop-reads.ts';
import { isSuspect, nextStep, type Redelivery, spreadMs } from './redelivery.ts';
import { type Reservation, WHOLE_QUEUE } from './reservations.ts';
import { type Runnable, runnableIn } from './runnable.ts';
import type { PopSearch, PopSource } from './search.ts';

/** Preparations after which a pop whose wait is over ends without messages. Enough to look past all that may wait in a queue. */
const MAX_LATE_PREPARATIONS = 128;

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly reader: Reader;
  readonly reads: PopReads;
  readonly deliveries: PopDeliveries;
  readonly search: PopSearch;
  readonly registry: ConsumerRegistry;
  readonly deadLetters: PopDeadLetters;
}

/** One attempt to serve a pop from the source that its search has found. */
export interface Attempt {
  readonly pop: OpenPop;
  readonly consumer: KnownConsumer;
  readonly source: PopSource;
  /** In the queue of the source. */
  readonly reservation: Reservation;
  /** Opens one in a further queue. */
  reserve(queue: QueueState): Reservation;
  /** null: the group has no rate on the topic. */
  readonly permit: Permit | null;
  readonly done: Done;
}

/** New messages of one queue that are read and reserved. */
type Planned = Plan & Chosen & { readonly read: ReadResult };

/**
 * The reads and entries that serve a pop: one method for each step that a search can find. An attempt adds to its reservation and reports
 * an outcome. It never answers, releases or wakes.
 */
export class PopAttempts {
  readonly #parts: Parts;
  readonly #keyed: KeyedPops;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#keyed = new KeyedPops(parts.context, parts.commands, parts.reader);
  }

  /** Call it in the step of the search. */
  run(attempt: Attempt): void {
    const { source } = attempt;
    if (source.step === 'redeliver') this.#redeliver(attempt, source.checkpoint);
    else if (source.step === 'take') this.#take(attempt);
    else if (source.step === 'takeAhead') this.#takeAhead(attempt, source.takes);
    else if (source.step === 'pick') this.#pick(attempt);
    else if (source.step === 'prepare') this.#prepare(attempt);
    else if (source.step === 'forget') this.#forget(attempt);
    else unreachable(source.step);
  }

  /** Delivers messages that the group has never popped. @param toRead more than the pop may get, to pass expired ones */
  #take(attempt: Attempt, toRead = attempt.pop.request.maxMessages): void {
    const { context, reads, deliveries } = this.#parts;
    const { pop, source, reservation, permit, done } = attempt;
    const { group, queue, from } = source;
    const { maxMessages } = pop.request;
    // Only the read tells where the next take can begin.
    reservation.holdUpTo(WHOLE_QUEUE);
    const removed = context.state.pop.removed.countInRow(placeOf(group, queue), from, MAX_POP_MESSAGES);
    // Apply acknowledges removed jobs, so they need no read. In takes of the pop's own size, thousands would outlast its client's patience.
    if (removed >= toRead) {
      const command = commandOf(pop.request, [{ queue, from, count: removed }]);
      deliveries.propose(pop, command, [{ queue, read: null, runnable: null, filtered: 0 }], permit, done);
      return;
    }
    reads.read(pop, queue, { offset: from, endOffset: from + MAX_POP_MESSAGES, maxMessages: toRead }, done, (read) => {
      // Messages that the filter rejects are taken along with the wanted ones, and do not count towards maxMessages.
      const length = Math.min(MAX_POP_MESSAGES, read.wantedEnd - from);
      const runnable = this.#runnable(attempt, read, () => Array.from({ length }, (_, i) => from + i));
      if (runnable !== null && runnable.messages < maxMessages && read.messages >= toRead && length < MAX_POP_MESSAGES) {
        this.#take(attempt, 2 * toRead);
        return;
      }
      const count = Math.min(length, (runnable?.endOffset ?? read.wantedEnd) - from);
      this.#fill(attempt, this.#planTake(pop, reservation, { queue, from, count }, read, runnable));
    });
  }

  #planTake({ request }: OpenPop, reservation: Reservation, take: Take, read: ReadResult, runnable: Runnable | null): Planned {
    const { queue, from, count } = take;
    this.#parts.context.observations.filters.read(request, count, read.raw !== null);
    reservation.holdUpTo(from + count);
    return { queue, from, count, read, runnable, filtered: filteredOf(count, read, runnable) };
  }

  /**
   * Adds new messages of further queues while the answer has room, and proposes all in one entry. It adds only messages that are in memory:
   * while it waited for a file, other pops could propose takes behind those that it has planned, and apply would fence them.
   */
  #fill(attempt: Attempt, first: Planned): void {
    const { context, search, deliveries } = this.#parts;
    const { pop, source, permit, done } = attempt;
    const { request } = pop;
    const plans = [first];
    const room = new Room(context, request);
    room.use(first, first.read.messages, bytesOf(first.read));
    // A rate is charged for one delivery. The leadership may have ended during the first read.
    const mayAdd = !room.isFull && permit === null && context.leadership.refusal() === null;
    for (const further of mayAdd ? search.further(source, request, context.replica.logTimeMs()) : []) {
      // Each read may use a turn's work on an SQL filter.
      if (room.isFull || (request.filter !== undefined && context.scheduler.shouldYield())) break;
      const plan = further.step === 'take' ? this.#takeFurther(attempt, further, room) : this.#pickFurther(attempt, further, room);
      if (plan === null) break;
      plans.push(plan);
      room.use(plan, plan.read.messages, bytesOf(plan.read));
    }
    search.count(source, MAX_POP_MESSAGES - room.offsets);
    deliveries.propose(pop, commandOf(request, plans), plans, permit, done);
  }

  #takeFurther({ pop, reserve }: Attempt, { queue, from }: PopSource, { messages, offsets, bytes }: Room): Planned | null {
    const read = this.#parts.reads.inMemory(pop, queue, {
      offset: from,
      endOffset: from + offsets,
      maxMessages: messages,
      maxBytes: bytes,
    });
    return read && this.#planTake(pop, reserve(queue), { queue, from, count: Math.min(offsets, read.wantedEnd - from) }, read, null);
  }

  #pickFurther({ pop, reserve }: Attempt, source: PopSource, { messages, bytes }: Room): Planned | null {
    const { queue } = source;
    const choice = this.#keyed.choose(source, pop.request, messages);
    reserve(queue).onRelease(choice.release);
    const read = choice.offsets.length === 0 ? null : this.#parts.reads.inMemory(pop, queue, { ...rangeOf(choice), maxBytes: bytes });
    if (read === null) choice.release();
    return read && planPick(queue, choice, read, null);
  }

  /** Takes messages whose sends are not committed yet. */
  #takeAhead({ pop, reservation, reserve, done }: Attempt, takes: readonly Take[]): void {
    for (const { queue, from, count } of takes) (queue === reservation.queue ? reservation : reserve(queue)).holdUpTo(from + count);
    this.#parts.deliveries.proposeAhead(pop, takes, done);
  }

  /** Delivers messages that are visible again, or makes dead letters of them (redelivery.ts). */
  #redeliver(attempt: Attempt, checkpoint: Checkpoint): void {
    const { deadLetters, deliveries, reads, registry, search } = this.#parts;
    const { pop, consumer, source, reservation, permit, done } = attempt;
    const { group, queue } = source;
    const { maxAttempts, maxMessages, byKey } = pop.request;
    const holder = registry.holderOf(checkpoint);
    const next = nextStep(checkpoint, maxAttempts, registry.hasDied(checkpoint));
    const givesSuspect = !next.isSpent && isSuspect(next.deaths);
    const index = byKey === undefined ? null : KeyIndex.of(this.#popped(source));
    const left = index?.firstsIn(checkpoint, queue.minOffset) ?? checkpoint.left;
    const count = next.isSpent ? checkpoint.left : Math.min(left, givesSuspect ? 1 : maxMessages);
    if (holder !== undefined) holder.expired += count;
    reservation.holdCheckpoint(checkpoint, count < left);
    if (next.isSpent || count === 0) {
      const report = next.isSpent && next.reason !== undefined ? { reason: next.reason, member: holder?.name ?? '' } : {};
      deadLetters.move(group, queue, checkpoint, undefined, report).then(() => done(RETRY), failing(done));
      return;
    }
    if (givesSuspect) reservation.onRelease(consumer.reserveSuspect());
    search.count(source, count);
    const from = Math.max(checkpoint.firstLeft(), queue.minOffset);
    const end = checkpoint.endOf(count, from);
    const propose = (upTo: number, read: ReadResult | null): void => {
      const offsets = (): number[] => checkpoint.offsetsLeft().filter((offset) => offset >= from && offset < upTo);
      const chosen = { queue, read, runnable: read && this.#runnable(attempt, read, offsets), filtered: 0 };
      deliveries.propose(pop, redeliveryCommand(pop.request, queue, checkpoint, upTo, next), [chosen], permit, done);
    };
    // Retention has deleted the messages, so the entry only ends their checkpoint.
    if (from >= checkpoint.endOffset) propose(checkpoint.endOffset, null);
    else reads.read(pop, queue, rangeIn(checkpoint, from, end), done, (read) => propose(Math.min(read.nextOffset, end), read));
  }

  /** Delivers waiting messages (by-key/keyed-pops.ts). Pops by key reserve single messages, the others the whole queue. */
  #pick(attempt: Attempt, toRead = attempt.pop.request.maxMessages): void {
    const { pop, source, reservation, done } = attempt;
    const { queue } = source;
    const { byKey, maxMessages } = pop.request;
    const choice = this.#keyed.choose(source, pop.request, toRead);
    const { offsets, isValid, release } = choice;
    reservation.onRelease(release);
    if (byKey === undefined) reservation.holdUpTo(WHOLE_QUEUE);
    this.#parts.search.count(source, offsets.length);
    if (offsets.length === 0) {
      // Not at once: thousands of choices in a row can be empty, and their calls would nest.
      queueMicrotask(() => done(RETRY));
      return;
    }
    this.#parts.reads.read(pop, queue, rangeOf(choice), done, (read) => {
      const covered = offsets.filter((offset) => offset < read.nextOffset);
      const runnable = this.#runnable(attempt, read, () => covered);
      if (!isValid()) done(TAKEN);
      else if (runnable !== null && runnable.messages < maxMessages && covered.length === toRead && 2 * toRead <= MAX_POP_MESSAGES) {
        release();
        this.#pick(attempt, 2 * toRead);
      } else this.#fill(attempt, planPick(queue, choice, read, runnable));
    });
  }

  /** Looks for messages whose keys are free. */
  #prepare({ pop, source, reservation, done }: Attempt): void {
    const { context, search } = this.#parts;
    reservation.holdUpTo(WHOLE_QUEUE);
    this.#keyed.prepare(source, pop.request).then(() => {
      const hasReady = KeyIndex.of(this.#popped(source))?.hasReady === true;
      if (hasReady) search.stayAt(source);
      // Due retries get a turn after a preparation that has found nothing.
      else search.count(source, 1);
      const goesOn = hasReady || ++pop.preparations < MAX_LATE_PREPARATIONS || context.clock.monotonicMs() < pop.endMs;
      done(goesOn ? RETRY : { kind: 'park', topic: source.queue.topic, forMs: 0 });
    }, failing(done));
  }

  /** Drops the old pop state of a queue that members have consumed since the last pop. */
  #forget({ source, reservation, done }: Attempt): void {
    reservation.holdUpTo(WHOLE_QUEUE);
    forgetPops(this.#parts.commands, placeOf(source.group, source.queue), (error) => done(error === null ? RETRY : refusal(error)));
  }

  /** Only a rate makes the broker look at single messages. */
  #runnable({ pop: { request }, source, permit }: Attempt, read: ReadResult, offsets: () => readonly number[]): Runnable | null {
    if (permit === null || request.skipsExpired !== true) return null;
    const { replica, state } = this.#parts.context;
    const removed = state.pop.removed.of(placeOf(source.group, source.queue));
    const filter = { ...this.#parts.reads.filterOf(request), group: source.group, removed };
    return runnableIn(read, offsets(), filter, permit.messages, replica.logTimeMs());
  }

  #popped({ group, queue }: PopSource): PopQueue | undefined {
    return this.#parts.context.state.pop.queue(group, queue.topic.id, queue.queueId);
  }
}

/** The messages among `count` that the filter rejects. */
const filteredOf = (count: number, read: ReadResult, runnable: Runnable | null): number =>
  count - (runnable === null ? read.messages : runnable.messages + runnable.expired.length);

/** @param choice not empty */
function rangeOf({ offsets }: Choice): Range {
  return { offset: offsets[0] as number, endOffset: (offsets.at(-1) as number) + 1, maxMessages: Number.POSITIVE_INFINITY, only: offsets };
}

/** The chosen messages, as far as they were read and the rate allows. */
function planPick(queue: QueueState, { offsets, after }: Choice, read: ReadResult, runnable: Runnable | null): Planned {
  const from = offsets[0] as number;
  const end = Math.min(read.nextOffset, runnable?.endOffset ?? read.nextOffset);
  const distances = offsets.filter((offset) => offset < end).map((offset) => offset - from);
  const count = distances.length;
  return { queue, from, count, distances, after, read, runnable, filtered: filteredOf(count, read, runnable) };
}

function redeliveryCommand(request: PopRequest, queue: QueueState, old: Checkpoint, upTo: number, step: Redelivery): PlainCommand {
  const { attempts, deaths } = step;
  const kind = request.consumer?.kind ?? 'manual';
  const isSpread = isSuspect(deaths) && (kind === 'push' || kind === 'simple');
  const invisibleMs = request.invisibleMs + (isSpread ? spreadMs(old, request.invisibleMs) : 0);
  const fields = { ...placeOf(request.group, queue), checkpoint: old.id, upTo, invisibleMs };
  if (deaths === 0 && old.delivery.deaths === 0) return { type: 'popRevive', ...fields };
  // A handler consumer reports the beginning itself.
  return { type: 'popRescue', ...fields, attempts, deaths, phase: step.isIsolated && kind !== 'handler' ? Phase.isolated : Phase.held };
}
