import { unreachable } from '../../../../base/assert.ts';
import { MAX_POP_MESSAGES, type PopRequest } from '../../../../protocol/operations/pops.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { CommandOf, PlainCommand } from '../../../state/commands.ts';
import type { ReadResult } from '../../../streams/pull/pull-result.ts';
import type { Permit } from '../../controls/pop-gate.ts';
import { hasKeyRate } from '../../controls/state/own-limits.ts';
import type { Choice, KeyChoice } from '../by-key/choice.ts';
import type { Bid } from '../by-key/fair-choice.ts';
import { KeyIndex } from '../by-key/key-index.ts';
import { firstToPrepare, type KeyedPops } from '../by-key/keyed-pops.ts';
import { endForPop, isKeyed } from '../by-key/pop-order.ts';
import type { ConsumerRegistry, KnownConsumer } from '../consumers/consumer-registry.ts';
import { forgetPops } from '../settling/abandoned-pops.ts';
import type { PopDeadLetters } from '../settling/pop-dead-letters.ts';
import { type Checkpoint, Phase } from '../state/checkpoints.ts';
import { type PopQueue, placeOf } from '../state/pop-queue.ts';
import type { OpenPop } from '../waiting/open-pop.ts';
import type { Chosen, PopDeliveries } from './deliveries.ts';
import { type Done, RETRY, refusal, TAKEN } from './outcome.ts';
import { commandOf, type Plan, Room, type Take } from './plans.ts';
import { bytesOf, failing, maxBytesOf, type PopReads, type Range, rangeIn } from './pop-reads.ts';
import { isSuspect, nextStep, oneMore, type Redelivery, spreadMs } from './redelivery.ts';
import { type Reservation, WHOLE_QUEUE } from './reservations.ts';
import { type Runnable, runnableIn } from './runnable.ts';
import type { PopSearch, PopSource, RetrySource } from './search.ts';

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly keyed: KeyedPops;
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
  /** The reservation in the queue of the source. */
  readonly reservation: Reservation;
  /** Opens a reservation in a further queue. It is released with the first one. */
  reserve(queue: QueueState): Reservation;
  /** null: the group has no rate on the topic. */
  readonly permit: Permit | null;
  readonly done: Done;
}

/** Messages of one queue that are read and reserved. */
type Planned = Plan & Chosen & { readonly read: ReadResult };

/**
 * The reads and entries that serve a pop: one method for each step that a search can find. An attempt adds to its
 * reservation and reports an outcome. It never answers, releases or wakes.
 */
export class PopAttempts {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Call it right after the search, before anything else can change the state. */
  run(attempt: Attempt): void {
    const { source, reservation } = attempt;
    // Until the step names its first offset, it may hide any message, so all overdue pops wait for its end.
    reservation.firstOffset = 0;

    if (source.step === 'redeliver') this.#redeliver(attempt, source.checkpoint);
    else if (source.step === 'retry') this.#deliverChosen(attempt, this.#chooseRetries(attempt, source));
    else if (source.step === 'wake') this.#wake(attempt, source.choices);
    else if (source.step === 'take') this.#take(attempt);
    else if (source.step === 'takeAhead') this.#takeAhead(attempt, source.takes);
    else if (source.step === 'pick') this.#pick(attempt);
    else if (source.step === 'chooseFairly') this.#chooseFairly(attempt, source.bids);
    else if (source.step === 'prepare') this.#prepare(attempt);
    else if (source.step === 'forget') this.#forget(attempt);
    else unreachable(source.step);
  }

  /**
   * Delivers messages that the group has never popped.
   * @param toRead the messages to read. It doubles while expired ones leave the pop with fewer than it may get
   */
  #take(attempt: Attempt, toRead = attempt.pop.request.maxMessages): void {
    const { context, reads, deliveries } = this.#parts;
    const { pop, source, reservation, permit, done } = attempt;
    const { group, queue, from } = source;
    const { maxMessages } = pop.request;
    reservation.firstOffset = from;
    // Only the read tells where the next take can begin.
    reservation.reserveUpTo(WHOLE_QUEUE);
    const endOffset = Math.min(from + MAX_POP_MESSAGES, endForPop(context.state.seals, queue, pop.request));
    const removed = context.state.pop.removed.countInRow(placeOf(group, queue), from, endOffset - from);
    // Apply acknowledges removed jobs, so they need no read. In takes of the pop's own size, thousands would outlast
    // its client's patience.
    if (removed >= toRead) {
      const command = commandOf(pop.request, [{ queue, from, count: removed }]);
      deliveries.propose(pop, command, [{ queue, read: null, runnable: null, filtered: 0 }], permit, done);
      return;
    }
    reads.read(pop, queue, { offset: from, endOffset, maxMessages: toRead }, done, (read) => {
      // Messages that the filter rejects are taken along with the wanted ones, and do not count towards maxMessages.
      const length = Math.min(MAX_POP_MESSAGES, read.wantedEnd - from);
      const runnable = this.#runnable(attempt, read, () =>
        Array.from({ length }, (_, i) => from + i).filter((offset) => !queue.gaps.has(offset)),
      );
      if (
        runnable !== null &&
        runnable.offsets.length < maxMessages &&
        read.messages >= toRead &&
        length < MAX_POP_MESSAGES
      ) {
        this.#take(attempt, 2 * toRead);
        return;
      }
      const count = Math.min(length, (runnable?.endOffset ?? read.wantedEnd) - from);
      this.#fill(attempt, this.#planTake(pop, reservation, { queue, from, count }, read, runnable));
    });
  }

  #planTake(
    { request }: OpenPop,
    reservation: Reservation,
    take: Take,
    read: ReadResult,
    runnable: Runnable | null,
  ): Planned {
    const { queue, from, count } = take;
    const messages = queue.countBetween(from, from + count);
    this.#parts.context.observations.filters.read(request, messages, read.raw !== null);
    reservation.reserveUpTo(from + count);
    return { queue, from, count, read, runnable, filtered: filteredOf(messages, read, runnable) };
  }

  /**
   * Adds messages of further queues while the answer has room, and proposes all in one entry. It adds only messages
   * that are in memory: while it waited for a file, other pops could propose takes behind those that it has planned,
   * and apply would fence them.
   * @param others what was chosen in further queues, by fairness or among woken jobs
   */
  #fill(attempt: Attempt, first: Planned, others?: readonly Choice[]): void {
    const { context, search, deliveries } = this.#parts;
    const { pop, source, reservation, permit, done } = attempt;
    const { request } = pop;
    const plans = [first];
    const room = new Room(context, request);
    room.use(first, first.read.messages, bytesOf(first.read));
    // A rate is charged for one delivery. The leadership may have ended during the first read.
    const mayAdd = !room.isFull && permit === null && context.leadership.refusal() === null;
    for (const further of mayAdd ? (others ?? search.further(source, request, context.replica.logTimeMs())) : []) {
      // Each read may use a turn's work on an SQL filter.
      if (room.isFull || (request.filter !== undefined && context.scheduler.shouldYield())) break;
      const plan = this.#planFurther(attempt, further, room);
      if (plan === null) break;
      plans.push(plan);
      room.use(plan, plan.read.messages, bytesOf(plan.read));
    }
    for (const unused of others?.slice(plans.length - 1) ?? []) unused.release();
    search.count(source, MAX_POP_MESSAGES - room.offsets);
    const index = deliveries.propose(pop, commandOf(request, plans), plans, permit, done);

    // If the delivery uses all that it has reserved of the group's limit, its end frees nothing for an overdue pop.
    const counted = first.runnable?.offsets.length ?? request.maxMessages - room.messages;
    const usesItsLimit = reservation.spareLimitFrom === 0 && counted >= request.maxMessages;
    if (usesItsLimit && index !== null && !this.#haveRemoved(request.group, plans)) reservation.spareLimitFrom = index;
  }

  /** Apply acknowledges the removed jobs in a take, so they use none of a limit. */
  #haveRemoved(group: string, takes: readonly Take[]): boolean {
    const { removed } = this.#parts.context.state.pop;
    return takes.some(({ queue, from, count }) => {
      const firstRemoved = removed.of(placeOf(group, queue))?.firstFrom(from) ?? Number.POSITIVE_INFINITY;
      return firstRemoved < from + count;
    });
  }

  #planFurther(attempt: Attempt, further: PopSource | Choice, room: Room): Planned | null {
    const { pop, reserve } = attempt;
    if (!('step' in further)) return this.#pickFurther(pop, further, room);
    if (further.step === 'take') return this.#takeFurther(attempt, further, room);
    if (further.step === 'retry') return this.#pickFurther(pop, this.#chooseRetries(attempt, further, room), room);
    const choice = this.#parts.keyed.choose(further, pop.request, room.messages);
    reserve(further.queue).onRelease(() => choice.release());
    return this.#pickFurther(pop, choice, room);
  }

  #takeFurther(
    { pop, reserve }: Attempt,
    { queue, from }: PopSource,
    { messages, offsets, bytes }: Room,
  ): Planned | null {
    const read = this.#parts.reads.inMemory(pop, queue, {
      offset: from,
      endOffset: from + offsets,
      maxMessages: messages,
      maxBytes: bytes,
    });
    return (
      read &&
      this.#planTake(pop, reserve(queue), { queue, from, count: Math.min(offsets, read.wantedEnd - from) }, read, null)
    );
  }

  #pickFurther(pop: OpenPop, choice: Choice, { bytes }: Room): Planned | null {
    const { queue, offsets } = choice;
    const isUsable = offsets.length > 0 && choice.isValid();
    const read = isUsable ? this.#parts.reads.inMemory(pop, queue, { ...rangeOf(offsets), maxBytes: bytes }) : null;
    if (read === null) choice.release();
    return read && planChoice(choice, read, null);
  }

  /** Chooses and reserves retries that share a delivery (joined-retries.ts). @param room in a further queue */
  #chooseRetries({ pop: { request }, reservation, reserve }: Attempt, source: RetrySource, room?: Room): Choice {
    const { context, search } = this.#parts;
    const maxMessages = room?.messages ?? request.maxMessages;
    const choice = search.retriesAt(source, request, context.replica.logTimeMs(), maxMessages);

    choice.reserveIn(room === undefined ? reservation : reserve(source.queue));
    return choice;
  }

  /**
   * Delivers sleeping jobs whose wait is over. The entry must be proposed before the `popWake` of these jobs, which
   * gives them another checkpoint. So there is no time to read a file.
   */
  #wake(attempt: Attempt, [choice, ...others]: readonly Choice[]): void {
    const first = choice as Choice;
    if (this.#isInMemory(attempt.pop, first.queue, first.offsets[0] as number))
      this.#deliverChosen(attempt, first, others);
    else attempt.done(RETRY);
  }

  #isInMemory(pop: OpenPop, queue: QueueState, offset: number): boolean {
    const { context, reads } = this.#parts;
    return reads.inMemory(pop, queue, { ...rangeOf([offset]), maxBytes: maxBytesOf(context, pop.request) }) !== null;
  }

  /** Reads and delivers chosen messages. @param others what was chosen in further queues */
  #deliverChosen(attempt: Attempt, choice: Choice, others?: readonly Choice[]): void {
    this.#readChosen(attempt, choice, (read, runnable) =>
      this.#fill(attempt, planChoice(choice, read, runnable), others),
    );
  }

  /** Takes messages whose sends are not committed yet. */
  #takeAhead({ pop, reservation, reserve, done }: Attempt, takes: readonly Take[]): void {
    reservation.firstOffset = Number.POSITIVE_INFINITY;
    for (const { queue, from, count } of takes)
      (queue === reservation.queue ? reservation : reserve(queue)).reserveUpTo(from + count);
    const { deliveries, keyed } = this.#parts;
    deliveries.proposeAhead(
      pop,
      takes,
      isKeyed(pop.request) ? keyed.followTakes(pop.request.group, takes, done) : done,
    );
  }

  /**
   * Delivers messages that are visible again, or makes dead letters of them (redelivery.ts).
   * @param choice in a fair group, the messages of the checkpoint whose keys are next
   */
  #redeliver(attempt: Attempt, checkpoint: Checkpoint, choice?: Choice): void {
    const { deadLetters, registry, search } = this.#parts;
    const { pop, consumer, source, reservation, done } = attempt;
    const { group, queue } = source;
    const { maxMessages, byKey } = pop.request;
    const holder = registry.holderOf(checkpoint);
    const next = nextStep(checkpoint, pop.request, registry.hasDied(checkpoint));
    const givesSuspect = !next.isSpent && isSuspect(next.deaths);
    const index = byKey === undefined ? null : KeyIndex.of(this.#popped(source));
    const left = choice?.offsets.length ?? index?.firstsIn(checkpoint, queue.minOffset) ?? checkpoint.left;
    const count = next.isSpent ? checkpoint.left : Math.min(left, givesSuspect ? 1 : maxMessages);
    if (holder !== undefined) registry.expired(holder, count);
    reservation.reserveCheckpoint(checkpoint, count < left);
    if (next.isSpent || count === 0) {
      const report =
        next.isSpent && next.reason !== undefined ? { reason: next.reason, member: holder?.name ?? '' } : {};
      deadLetters.move(group, queue, checkpoint, report).then(() => done(RETRY), failing(done));
      return;
    }
    if (givesSuspect) reservation.onRelease(consumer.reserveSuspect());
    search.count(source, count);
    if (givesSuspect) choice?.keep(choice.best, choice.best + 1);
    if (choice === undefined) this.#reviveFirst(attempt, checkpoint, count, next);
    else this.#reviveChosen(attempt, checkpoint, choice, next);
  }

  /** Delivers the first `count` messages of a checkpoint again. */
  #reviveFirst(attempt: Attempt, checkpoint: Checkpoint, count: number, next: Redelivery): void {
    const { deliveries, reads } = this.#parts;
    const { pop, source, permit, done } = attempt;
    const { queue } = source;
    const from = Math.max(checkpoint.firstLeft(), queue.minOffset);
    const end = checkpoint.endOf(count, from);
    const propose = (upTo: number, read: ReadResult | null): void => {
      const offsets = (): number[] => checkpoint.offsetsLeft().filter((offset) => offset >= from && offset < upTo);
      const chosen = redelivered(queue, read, read && this.#runnable(attempt, read, offsets));
      deliveries.propose(pop, redeliveryCommand(pop.request, queue, checkpoint, upTo, next), [chosen], permit, done);
    };
    // Retention has deleted the messages, so the entry only ends their checkpoint.
    if (from >= checkpoint.endOffset) propose(checkpoint.endOffset, null);
    else
      reads.read(pop, queue, rangeIn(checkpoint, from, end), done, (read) =>
        propose(Math.min(read.nextOffset, end), read),
      );
  }

  #reviveChosen(attempt: Attempt, checkpoint: Checkpoint, choice: Choice, next: Redelivery): void {
    const { pop, permit, done } = attempt;
    const { queue } = choice;
    const propose = (read: ReadResult | null, runnable: Runnable | null): void => {
      const command = {
        type: 'popRescueSome',
        ...rescueOf(pop.request, queue, checkpoint, next),
        ...distancesOf(choice.offsets),
      } as const;
      this.#parts.deliveries.propose(pop, command, [redelivered(queue, read, runnable)], permit, done);
    };
    if ((choice.offsets[0] as number) >= queue.minOffset) this.#readChosen(attempt, choice, propose);
    else {
      // Retention has deleted these messages, so the entry only ends them.
      choice.keep(0, queue.minOffset);
      propose(null, null);
    }
  }

  /**
   * Delivers waiting messages (../by-key/keyed-pops.ts). Pops by key reserve single messages, the others the whole
   * queue.
   */
  #pick(attempt: Attempt, toRead = attempt.pop.request.maxMessages): void {
    const { pop, source, reservation, done } = attempt;
    const { maxMessages } = pop.request;
    const choice = this.#parts.keyed.choose(source, pop.request, toRead);
    const { length } = choice.offsets;
    reservation.onRelease(() => choice.release());
    if (!isKeyed(pop.request)) reservation.reserveUpTo(WHOLE_QUEUE);
    this.#parts.search.count(source, length);
    if (length === 0) {
      // Not at once: thousands of choices in a row can be empty, and their calls would nest.
      void Promise.resolve(RETRY).then(done);
      return;
    }
    this.#readChosen(attempt, choice, (read, runnable) => {
      const isShort = runnable !== null && runnable.offsets.length < maxMessages;
      if (
        isShort &&
        choice.offsets.filter((offset) => offset < read.nextOffset).length === toRead &&
        2 * toRead <= MAX_POP_MESSAGES
      ) {
        choice.release();
        this.#pick(attempt, 2 * toRead);
      } else this.#fill(attempt, planChoice(choice, read, runnable));
    });
  }

  /** Delivers the jobs that fairness chooses (../by-key/fair-choice.ts). */
  #chooseFairly(attempt: Attempt, bids: readonly Bid[]): void {
    const { pop, reservation } = attempt;
    const { group, maxMessages } = pop.request;
    const choices = this.#parts.keyed.chooseFairly(group, bids, maxMessages, this.#queuesFor(attempt, bids));
    const first = choices[0] as KeyChoice;
    for (const choice of choices) reservation.onRelease(() => choice.release());
    if (first.checkpoint !== null && first.retries.length === 0) this.#redeliver(attempt, first.checkpoint, first);
    else this.#deliverChosen(attempt, first, choices.slice(1));
  }

  /**
   * Number of queues that the answer can have. Jobs that were chosen in further ones would only leave their places
   * empty.
   */
  #queuesFor({ pop, permit }: Attempt, [best, other]: readonly Bid[]): number {
    const { queues } = new Room(this.#parts.context, pop.request);
    // An answer names the expired messages of one queue only.
    if (best === undefined || other === undefined || queues === 1 || permit !== null || hasKeyRate(pop.request.perKey))
      return 1;
    // If the best job must be read from a file, so must most others.
    return this.#isInMemory(pop, best.queue, best.offer.offset) ? queues : 1;
  }

  /** Reads chosen messages, and releases those that the read has not reached. @param choice not empty */
  #readChosen(attempt: Attempt, choice: Choice, then: (read: ReadResult, runnable: Runnable | null) => void): void {
    const { pop, reservation, done } = attempt;
    const { queue, offsets, best } = choice;
    reservation.firstOffset = offsets[0] as number;
    this.#parts.reads.read(pop, queue, rangeOf(offsets), done, (read) => {
      if (!choice.isValid()) done(TAKEN);
      else if (read.nextOffset <= best) {
        // Older messages of other keys have filled the read, and could do so each time.
        choice.keep(best, Number.POSITIVE_INFINITY);
        this.#readChosen(attempt, choice, then);
      } else {
        const runnable = this.#runnable(attempt, read, () => offsets.filter((offset) => offset < read.nextOffset));
        choice.keep(0, read.nextOffset);
        if (runnable !== null) choice.chargeOnly(runnable.offsets);
        then(read, runnable);
      }
    });
  }

  /** Reads further keys, to find messages that may start. It delivers nothing: the pop then searches again. */
  #prepare({ pop, source, reservation, done }: Attempt): void {
    const { search } = this.#parts;
    reservation.firstOffset = firstToPrepare(source.queue, this.#popped(source), source.from);
    reservation.reserveUpTo(WHOLE_QUEUE);
    this.#parts.keyed.prepare(source, pop.request).then(() => {
      const hasReady = KeyIndex.of(this.#popped(source))?.hasReady === true;
      if (hasReady) search.stayAt(source);
      // Due retries get a chance after a preparation that has found nothing.
      else search.count(source, 1);
      done(RETRY);
    }, failing(done));
  }

  /** Drops the old pop state of a queue that members have consumed since the last pop. */
  #forget({ source, reservation, done }: Attempt): void {
    reservation.reserveUpTo(WHOLE_QUEUE);
    forgetPops(this.#parts.commands, placeOf(source.group, source.queue), (error) =>
      done(error === null ? RETRY : refusal(error)),
    );
  }

  /**
   * Tells the messages of a read that will run from the expired ones, which must not use up a rate. Without a rate, the
   * broker does not look at single messages, and the result is null.
   */
  #runnable(
    { pop: { request }, source, permit }: Attempt,
    read: ReadResult,
    offsets: () => readonly number[],
  ): Runnable | null {
    if ((permit === null && !hasKeyRate(request.perKey)) || request.skipsExpired !== true) return null;
    const { replica, state } = this.#parts.context;
    const removed = state.pop.removed.of(placeOf(source.group, source.queue));
    const filter = { ...this.#parts.reads.filterOf(request), group: source.group, removed };
    return runnableIn(read, offsets(), filter, permit?.messages ?? Number.POSITIVE_INFINITY, replica.logTimeMs());
  }

  #popped({ group, queue }: PopSource): PopQueue | undefined {
    return this.#parts.context.state.pop.queue(group, queue.topic.id, queue.queueId);
  }
}

/** The messages among `count` that the filter rejects. */
const filteredOf = (count: number, read: ReadResult, runnable: Runnable | null): number =>
  count - (runnable === null ? read.messages : runnable.offsets.length + runnable.expired.length);

/** @param offsets ascending, and not empty */
function rangeOf(offsets: readonly number[]): Range {
  return {
    offset: offsets[0] as number,
    endOffset: (offsets.at(-1) as number) + 1,
    maxMessages: Number.POSITIVE_INFINITY,
    only: offsets,
  };
}

/** @param offsets ascending, and not empty */
function distancesOf(offsets: readonly number[]): { readonly from: number; readonly distances: number[] } {
  const from = offsets[0] as number;
  return { from, distances: offsets.map((offset) => offset - from) };
}

function redelivered<Read extends ReadResult | null>(
  queue: QueueState,
  read: Read,
  runnable: Runnable | null,
): Chosen & { readonly read: Read } {
  return { queue, read, runnable, filtered: 0, isRedelivery: true };
}

/** The chosen messages, as far as they were read and the group's rate allows. */
function planChoice(choice: Choice, read: ReadResult, runnable: Runnable | null): Planned {
  const end = Math.min(read.nextOffset, runnable?.endOffset ?? read.nextOffset);
  choice.keep(0, end);
  const { queue, offsets, after, retries } = choice;
  const { from, distances } = distancesOf(offsets.filter((offset) => offset < end));
  const count = distances.length;

  if (retries[0] !== undefined) {
    const attempts = oneMore(retries[0].attempts);
    return { ...redelivered(queue, read, runnable), from, count, attempts, checkpoints: retries.map(({ id }) => id) };
  }
  return { queue, from, count, distances, after, read, runnable, filtered: filteredOf(count, read, runnable) };
}

/** The fields of an entry that delivers messages of a checkpoint again, except those that name the messages. */
function rescueOf(
  request: PopRequest,
  queue: QueueState,
  old: Checkpoint,
  step: Redelivery,
): Omit<CommandOf<'popRescue'>, 'type' | 'upTo'> {
  const { attempts, deaths } = step;
  const kind = request.consumer?.kind ?? 'manual';
  const isSpread = isSuspect(deaths) && (kind === 'push' || kind === 'simple');
  const invisibleMs = request.invisibleMs + (isSpread ? spreadMs(old, request.invisibleMs) : 0);
  // A handler consumer reports the beginning itself.
  const phase = step.isIsolated && kind !== 'handler' ? Phase.isolated : Phase.held;
  return { ...placeOf(request.group, queue), checkpoint: old.id, invisibleMs, attempts, deaths, phase };
}

function redeliveryCommand(
  request: PopRequest,
  queue: QueueState,
  old: Checkpoint,
  upTo: number,
  step: Redelivery,
): PlainCommand {
  const { attempts, deaths, phase, ...fields } = rescueOf(request, queue, old, step);
  const isPlain = deaths === 0 && old.delivery.deaths === 0 && attempts === old.attempts + 1;
  if (isPlain) return { type: 'popRevive', ...fields, upTo };
  return { type: 'popRescue', ...fields, upTo, attempts, deaths, phase };
}
