import { assert, unreachable } from '../../../base/assert.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';
import { noTopicText, ownerOfTopic } from '../../../protocol/names.ts';
import { MAX_INVISIBLE_MS, MAX_POP_MESSAGES, type PopRequest } from '../../../protocol/operations/pops.ts';
import { OPERATIONS, Op, type RequestBody } from '../../../protocol/operations.ts';
import { Perm } from '../../../protocol/perm.ts';
import { batchCount } from '../../../protocol/record-batch.ts';
import type { RequestKey } from '../../../protocol/request-key.ts';
import type { LeaderNotePort } from '../../../routing/leader-notes.ts';
import { GroupAccess } from '../../admin/access/group-access.ts';
import { noteDelivery } from '../../admin/diagnosis/job-times.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { refuseWith } from '../../requests/answers.ts';
import type { GatheredCommands } from '../../requests/proposals/gathered-commands.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { causeOf } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import { isClaimed } from '../../streams/groups/state/groups.ts';
import { SqlFilters } from '../../streams/pull/batch-filter.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import type { RetryCounts } from '../../streams/retries/retry-counts.ts';
import { takeoverRefusal } from '../../streams/retries/unfinished-retries.ts';
import { PopGate } from '../controls/pop-gate.ts';
import { LongAttempts } from '../events/long-attempts.ts';
import { presentWorkers } from '../present-workers.ts';
import { BusiestKeys } from './by-key/busiest-keys.ts';
import { KeyedPops } from './by-key/keyed-pops.ts';
import { LookAhead } from './by-key/look-ahead.ts';
import { isKeyed } from './by-key/pop-order.ts';
import { ClosedWorkers } from './consumers/closed-workers.ts';
import { ConsumerRegistry, type KnownConsumer } from './consumers/consumer-registry.ts';
import { FilterClaims } from './consumers/filter-claims.ts';
import { GatewayConsumers } from './consumers/gateway-consumers.ts';
import { PushCaches } from './consumers/push-caches.ts';
import { WorkerOrders } from './consumers/worker-orders.ts';
import { sendMessages, sendNothing } from './serving/answer.ts';
import { PopAttempts } from './serving/attempts.ts';
import { PopDeliveries } from './serving/deliveries.ts';
import { chooseWoken, type Sleeping } from './serving/joined-retries.ts';
import {
  type Deliver,
  type Done,
  type Outcome,
  type Park,
  type Part,
  RETRY,
  type Refusal,
  refusal,
} from './serving/outcome.ts';
import { Room, type Take } from './serving/plans.ts';
import { PopReads } from './serving/pop-reads.ts';
import { PopStarts } from './serving/pop-starts.ts';
import { type Reservation, Reservations } from './serving/reservations.ts';
import { PopSearch, type PopSource, REST_MS } from './serving/search.ts';
import { AbandonedPops } from './settling/abandoned-pops.ts';
import { PopAcks } from './settling/acks.ts';
import { PopDeadLetters } from './settling/pop-dead-letters.ts';
import { PopReceipts, popRefusal } from './settling/pop-receipts.ts';
import { Arrivals } from './waiting/arrivals.ts';
import { isLongSearch, LongSearches } from './waiting/long-searches.ts';
import { OpenPop, OpenPops } from './waiting/open-pop.ts';
import { CANNOT_TELL, MAX_OVERDUE_MS, noteQueueEnds, OverduePops } from './waiting/overdue-pops.ts';
import { ParkedPops } from './waiting/parked-pops.ts';

/** A shorter invisible time would usually deliver a message to a second consumer while the first still handles it. */
const MIN_INVISIBLE_MS = 10;
/** Failed attempts after which a pop is refused. */
const MAX_FAILURES = 3;
/**
 * A pop looks again after this time if it may be waiting for other topics: its consumer has a suspect, or the room for
 * waiting messages is scarce. Only an acknowledgement in its own topic wakes it sooner.
 */
const RECHECK_MS = 1_000;
/**
 * Pops that may take messages in one write group with their sends, and groups that may wait at a topic for this. Other
 * pops are woken after apply, over several turns.
 */
const MAX_AHEAD = { pops: 64, groups: 4 } as const;

/** Another entry took the messages first, or retention has deleted them. There may be more. */
const LOST_RACE: ReadonlySet<ErrorCode> = new Set(['FENCED', 'OFFSET_OUT_OF_RANGE', 'MESSAGE_NOT_FOUND']);
/** One queue cannot be used for now: damage under repair, a limit on deliveries or cold reads, a pending trim. */
const OBSTACLES: ReadonlySet<ErrorCode> = new Set(['REPAIRING', 'NOT_READY', 'TOO_MANY', 'INTERNAL']);

/**
 * # Pop: the consumers of a group share a topic message by message
 *
 * The replicated state (`state/pop-table.ts`) has a cursor for each group and queue, and a checkpoint for each
 * delivery: its unacknowledged messages, and the log time until which they are invisible. No timer changes that state.
 * When the time is over, the next pop finds the checkpoint and delivers it again. `settling/acks.ts` and
 * `settling/pop-receipts.ts` serve the requests that follow a delivery. All else is the leader's memory.
 *
 * ## The life of a pop
 *
 *     pop() ──▶ check ──▶ search ──▶ attempt ──▶ act ──▶ deliver, refuse
 *                 ▲                               │
 *                 ├───────────── retry ───────────┤
 *                 └── woken, or time over ◀── park
 *
 *  1. Check. Leadership, topic and permissions may have changed whenever the pop has waited.
 *  2. Search. The group's pause and limits say how many messages it may get (`controls/pop-gate.ts`), and
 *     `serving/search.ts` finds their source. In a fair group, a push consumer first finishes most of those that it has
 *     (`consumers/push-caches.ts`).
 *  3. Attempt. It reserves the messages (`serving/reservations.ts`) and reads them (`serving/attempts.ts`). New
 *     messages and retries (`serving/joined-retries.ts`) of further queues fill the answer, and one entry takes them
 *     all (`serving/deliveries.ts`). Some attempts only clear the way: they commit a new group's start, make dead
 *     letters, pass removed jobs, or read ordering keys. `by-key/keyed-pops.ts` explains order by key and fairness.
 *  4. Act. Each of these steps can end with an `Outcome`, and `#act()` carries it out. A pop that may not be parked any
 *     more gets an empty answer, unless other attempts may hide messages from it (`waiting/overdue-pops.ts`).
 *
 * A client that has lost its connection repeats its pop with the same request key. If the first pop is still open, the
 * second is its *heir*. A *suspect* is a message that may have killed its consumers (`serving/redelivery.ts`); a
 * consumer gets one at a time.
 *
 * ## One round of consensus for a job
 *
 * Send, take and acknowledgement are three entries, but usually only the send causes a write.
 *
 *  - Before a write group closes, parked pops take the messages that are on their way to the queues (`#takeAhead()`,
 *    `waiting/arrivals.ts`). Apply checks that take like any other. If a send has stored nothing, the take is fenced
 *    and the pop searches again. A pop with a filter, an order or a rate must see the messages first, so it takes them
 *    later. So must a fair group, unless it has nothing to choose.
 *  - A worker keeps several pops open, so one is parked while the others are being served
 *    (`client/pop/pop-fetcher.ts`).
 *  - An acknowledgement waits for the next write group. If it frees a key or a place, the next take joins its group
 *    instead (`settling/acks.ts`).
 *
 * ## The life of a delivery
 *
 * A delivered message stays in a checkpoint until it ends. `state/commands.ts` has the entries that move it.
 *
 *     cursor ──take──▶ held ──ack──▶ finished
 *                      │  ▲
 *      fail, return,   │  │ a later pop revives it,
 *      or time is over ▼  │ once it is visible
 *                    waiting ──bury, after its last attempt──▶ dead letter
 *
 * With order by key or fairness, the take has two entries: a look moves the cursor, and a pick chooses among the
 * messages that it passed. A worker renews the checkpoints of its running handlers, so their time is over only if it
 * has died or is cut off.
 *
 * ## Invariants
 *
 *  - A pop waits for one thing at a time, and is closed once. `waiting/open-pop.ts` names the states and asserts their
 *    order.
 *  - Messages are sent only after their entry is applied. If the consumer is gone by then, they are returned and no
 *    attempt is counted.
 *  - A reservation lasts as long as its attempt. Its release wakes the group's parked pops, whose searches have left
 *    out what it held.
 *  - No pop stays parked while it could get a message. Each event that frees one wakes it, and its search tells when
 *    time alone will.
 *  - No program gets an empty answer while a message waits that its pop may take.
 *  - Of the pops with one request key, one is served at a time, and the latest gets the answer.
 *  - A group pops a topic with one filter at a time (`consumers/filter-claims.ts`), and in one order
 *    (`consumers/worker-orders.ts`).
 */
export class PopService implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #open = new OpenPops();
  readonly #reservations = new Reservations();
  readonly #sources: PopSearch;
  readonly #longSearches: LongSearches;
  readonly #starts: PopStarts;
  readonly #attempts: PopAttempts;
  readonly #lookAhead: LookAhead;
  readonly #deliveries: PopDeliveries;
  readonly #gathered: GatheredCommands;
  readonly #arrivals = new Arrivals();
  /** Topics with sends in the open write group, and with parked pops. */
  #growing = new Set<TopicState>();
  readonly #parked: ParkedPops;
  readonly #overdue: OverduePops;
  readonly #gatewayConsumers: GatewayConsumers;
  readonly #pushCaches: PushCaches;
  readonly #sqlFilters: SqlFilters;
  readonly #filterClaims: FilterClaims;
  /** null: releaseOnCloseMs is off. */
  readonly #closedWorkers: ClosedWorkers | null;
  readonly #retryCounts: RetryCounts;
  #isDraining = false;
  /** Adds to an answer what the leader knows about the jobs that the delivered ones wait for. ../flows sets it. */
  withLooks: (pop: OpenPop, parts: readonly Part[]) => readonly Part[] = (_pop, parts) => parts;
  readonly abandoned: AbandonedPops;
  readonly acks: PopAcks;
  readonly receipts: PopReceipts;
  readonly registry: ConsumerRegistry;
  readonly orders: WorkerOrders;
  readonly gate: PopGate;
  readonly busiestKeys: BusiestKeys;

  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    gathered: GatheredCommands,
    reader: Reader,
    retryCounts: RetryCounts,
    notes: LeaderNotePort,
  ) {
    const reservations = this.#reservations;
    this.#context = context;
    this.#commands = commands;
    this.#gathered = gathered;
    this.#retryCounts = retryCounts;

    this.#sources = new PopSearch(context.state, context.clock, reservations);
    this.#longSearches = new LongSearches(context);
    this.#starts = new PopStarts(context, commands);
    this.#parked = new ParkedPops(context, (pop, hasBudget) => this.#check(pop, hasBudget));
    this.#gatewayConsumers = new GatewayConsumers(context.clock);
    this.#pushCaches = new PushCaches(context.state.pop);
    this.#sqlFilters = new SqlFilters(context.limits.maxSqlFilters);
    this.#filterClaims = new FilterClaims(context.clock);

    this.registry = new ConsumerRegistry(context.clock);
    this.abandoned = new AbandonedPops(context, commands, reservations, presentWorkers(context, this.registry));
    const wake = (topicId: number, group: string): void => this.#parked.wakeGroup(topicId, group);
    this.orders = new WorkerOrders({ context, commands, registry: this.registry, wake });
    this.gate = new PopGate({
      context,
      commands,
      notes,
      wake,
      orders: this.orders,
      dueAtMs: (topic, request) => this.#sources.dueAtMs(topic, request, context.replica.logTimeMs()),
    });
    this.#overdue = new OverduePops(context, reservations, this.#sources);
    this.busiestKeys = new BusiestKeys(context, reader);

    const deadLetters = new PopDeadLetters(context, commands, reader);
    const reads = new PopReads(context, reader, this.#sqlFilters);
    const shared = {
      context,
      commands,
      deadLetters,
      reads,
      gate: this.gate,
      orders: this.orders,
      registry: this.registry,
      parked: this.#parked,
    };
    this.#closedWorkers = context.limits.releaseOnCloseMs > 0 ? new ClosedWorkers(shared) : null;
    this.acks = new PopAcks({ ...shared, gathered });
    const longAttempts = new LongAttempts(context, reader);
    this.receipts = new PopReceipts({ ...shared, longAttempts, consumers: this.#gatewayConsumers });
    this.#deliveries = new PopDeliveries({ ...shared, receipts: this.receipts });

    const keyed = new KeyedPops(context, commands, reader);
    this.#lookAhead = new LookAhead({ ...shared, keyed, search: this.#sources });
    context.state.pop.onForgotten = (group) => this.#lookAhead.forgetGroup(group);
    this.#attempts = new PopAttempts({ ...shared, keyed, deliveries: this.#deliveries, search: this.#sources });
  }

  isWaitedFor(group: string): boolean {
    return this.#parked.isWaitedFor(group);
  }

  openOf(session: Session): readonly OpenPop[] {
    return this.#open.of(session);
  }

  // ---- arrival ------------------------------------------------------------------------------------------------------

  pop(session: Session, requestId: number, request: PopRequest, key: RequestKey | null): void {
    const { clock, limits, observations, state } = this.#context;

    const code = popRefusal(this.#context, request.group);
    const fault = code === null ? popFault(request) : causeOf(this.#context, code, request);
    if (fault !== null) {
      session.refuse(requestId, code ?? 'BAD_REQUEST', fault);
      return;
    }

    try {
      if (request.filter !== undefined) this.#sqlFilters.get(request.filter);
    } catch (error) {
      refuseWith(session, requestId, error);
      return;
    }

    const nowMs = clock.monotonicMs();
    const endMs = nowMs + Math.min(request.waitMs, limits.maxPullWaitMs);
    const hasTopic = state.topics.named(request.topic) !== undefined;
    const conflict = hasTopic ? this.#filterClaims.claim(session, request, endMs) : null;
    if (conflict !== null) {
      session.refuse(requestId, 'GROUP_MODE_CONFLICT', conflict);
      return;
    }

    observations.filters.asked(request);
    observations.filters.named(request.group, request.tags);
    this.#closedWorkers?.popped(session, key);
    this.receipts.returnMissed(request, key);

    const pop = new OpenPop(session, requestId, request, nowMs, endMs, key);
    this.#open.add(pop);
    const served = this.#open.servedLike(pop);
    if (served === undefined) this.#begin(pop);
    else this.#inherit(served, pop);
  }

  #begin(pop: OpenPop): void {
    this.#open.serve(pop);
    pop.earlier = this.#commands.answerOf(pop.key);
    this.#check(pop);
  }

  /**
   * The client has repeated a request that is still open. The heir gets the messages of a running attempt, or begins
   * when that ends.
   */
  #inherit(served: OpenPop, heir: OpenPop): void {
    const replaced = served.heir ?? served;
    served.heir = heir;

    if (replaced !== served) this.#open.close(replaced);
    sendNothing(replaced);

    const wasParked = this.#parked.release(served);
    if (wasParked) this.#close(served);
  }

  // ---- check, search, attempt ---------------------------------------------------------------------------------------

  /** @param hasBudget the caller spreads its work over turns, so even a long search need not wait */
  #check(pop: OpenPop, hasBudget = false): void {
    assert(pop.state === 'ready', 'a pop that waits is not served');
    if (pop.earlier !== null) {
      this.#deliveries.repeat(pop, pop.earlier, this.#beginAttempt(pop));
      return;
    }

    const topic = this.#topicOf(pop);
    if ('code' in topic) this.#act(pop, topic);
    else if (pop.isGone) this.#answerEmpty(pop);
    else if (hasBudget || !isLongSearch(topic, pop.request)) this.#search(pop, topic);
    else this.#searchLater(pop, topic);
  }

  #searchLater(pop: OpenPop, topic: TopicState): void {
    const isQueued = this.#longSearches.add(pop, topic, () => this.#check(pop, true));
    if (!isQueued) this.#act(pop, this.#longSearches.refusal);
  }

  #topicOf(pop: OpenPop): TopicState | Refusal {
    const { state, leadership } = this.#context;
    const { request } = pop;

    // The dispatcher has just checked the permissions of a new pop.
    const withdrawal = pop.topicId === null ? null : this.#withdrawal(pop);
    if (withdrawal !== null) return withdrawal;
    if (pop.topicId !== null && state.topics.withId(pop.topicId) === undefined) return topicGone(pop);

    const code = leadership.refusal();
    const topic = state.topics.named(request.topic);
    if (code !== null || topic === undefined) return refusal(code ?? 'TOPIC_NOT_FOUND');
    pop.topicId = topic.id;

    if ((topic.perm & Perm.read) === 0) return refusal('NO_PERMISSION');
    if (request.queueId >= topic.queues.length) return refusal('QUEUE_NOT_FOUND');

    if (isClaimed(state.groups.named(request.group))) return refusal('GROUP_MODE_CONFLICT');

    const forRetries = takeoverRefusal(state, this.#retryCounts, request);
    return forRetries === null ? topic : refusal(forRetries.code, forRetries.text);
  }

  #search(pop: OpenPop, topic: TopicState): void {
    const { group, from } = pop.request;

    // Only the first search of a pop commits the start: a pop that was parked must not bring back a deleted group.
    if (from === 'first' && pop.consumer === null) this.#starts.commitFirst(topic, pop.request, pop.session);
    const consumer = this.#consumerOf(pop);
    if (from === 'last' && !this.#starts.areKnown(topic, group)) {
      const done = this.#beginAttempt(pop);
      this.#starts.commit(topic, pop.request, (error) => {
        if (error === null) this.#context.observations.skipped.report(group, pop.session, this.#context.metrics);
        done(error === null ? RETRY : refusal(error));
      });
      return;
    }

    this.orders.popped(consumer, topic, pop.asked);

    const logTimeMs = this.#context.replica.logTimeMs();
    this.receipts.stepWait.releaseIfStepped();
    pop.isWithoutSuspects = this.registry.holdsSuspect(consumer, logTimeMs);
    if (consumer.kind === 'push') pop.isSated = () => this.#isSated(consumer, group, topic);

    let heldUntilMs = this.gate.admit(pop, topic, logTimeMs);
    const conflict = this.orders.conflictOf(pop.request);
    if (conflict !== null) {
      this.#act(pop, refusal('GROUP_MODE_CONFLICT', conflict));
      return;
    }

    if (heldUntilMs === null && pop.isSated()) heldUntilMs = Number.POSITIVE_INFINITY;
    if (pop.request.perKey !== undefined) this.#lookAhead.popped(topic, pop.request);

    const { request, isWithoutSuspects, queueEnds } = pop;
    const source = heldUntilMs ?? this.#sources.find(topic, request, logTimeMs, isWithoutSuspects, queueEnds);
    if (typeof source === 'number') {
      this.#act(pop, pop.obstacle ?? { kind: 'park', topic, forMs: source - logTimeMs, isHeld: heldUntilMs !== null });
    } else if (source.step === 'prepare') this.#prepare(pop, topic, source);
    else this.#attempt(pop, source);
  }

  /** Reading the keys of a flood can take longer than the pop's client waits. */
  #prepare(pop: OpenPop, topic: TopicState, source: PopSource): void {
    const overdueMs = this.#context.clock.monotonicMs() - pop.endMs;
    if (overdueMs >= 0) noteQueueEnds(pop, topic);

    if (overdueMs < MAX_OVERDUE_MS) this.#attempt(pop, source);
    else this.#act(pop, { kind: 'park', topic, forMs: 0, isHeld: false });
  }

  /** Whether a push consumer of a fair group has so many unfinished messages that it gets no more for now. */
  #isSated(consumer: KnownConsumer, group: string, { id, name }: TopicState): boolean {
    if (!this.gate.isFair(group, name)) return false;
    return this.#pushCaches.isFull(consumer, id, this.#context.replica.logTimeMs());
  }

  #attempt(pop: OpenPop, source: PopSource): void {
    const consumer = this.#consumerOf(pop);
    const reservations: Reservation[] = [];
    const reserve = (queue: QueueState): Reservation => {
      const reservation = this.#reservations.open(source.group, queue);
      reservations.push(reservation);
      return reservation;
    };

    const reservation = reserve(source.queue);
    const permit = source.step === 'prepare' ? null : this.gate.reserve(pop.request, reservation);
    const done = this.#beginAttempt(pop, reservations);
    this.#attempts.run({ pop, consumer, source, reservation, reserve, permit, done });
  }

  /**
   * @param reservations the attempt may add to them
   * @returns the function that ends the attempt
   */
  #beginAttempt(pop: OpenPop, reservations: readonly Reservation[] = []): Done {
    pop.become('attempting');
    pop.obstacle = null;
    this.#overdue.attemptBegins(pop);

    return (outcome) => {
      const first = reservations[0] ?? null;
      const parts = outcome.kind === 'deliver' ? outcome.parts : [];

      pop.become('ready');
      for (const reservation of reservations) {
        reservation.release(parts.some(({ queue }) => queue === reservation.queue));
      }

      const next = outcome.kind === 'refuse' ? this.#afterFailure(pop, outcome, first) : outcome;
      this.#act(pop, next);
      if (first !== null) this.#parked.wakeGroup(first.queue.topic.id, first.group);
    };
  }

  /** Decides whether the pop searches again after a failed attempt. */
  #afterFailure(pop: OpenPop, failure: Refusal, reservation: Reservation | null): Outcome {
    const { group, topic } = pop.request;
    pop.failures++;
    const mayRetry = pop.failures < MAX_FAILURES;
    this.#sources.forgetIfMissing(group);

    if (LOST_RACE.has(failure.code)) {
      if (mayRetry) return RETRY;
      return refusal('BUSY', `other consumers took the messages first, ${MAX_FAILURES} times; try again`);
    }
    if (reservation === null || !OBSTACLES.has(failure.code)) return failure;

    this.#sources.rest(group, reservation.queue);
    this.#parked.visibleIn(topic, group, REST_MS);
    pop.obstacle = failure;
    return mayRetry ? RETRY : failure;
  }

  // ---- act ----------------------------------------------------------------------------------------------------------

  #act(pop: OpenPop, outcome: Outcome): void {
    if (outcome.kind === 'deliver') this.#deliver(pop, outcome);
    else if (outcome.kind === 'retry') this.#check(pop);
    else if (outcome.kind === 'park') this.#park(pop, outcome);
    else if (outcome.kind === 'refuse') this.#refuse(pop, outcome);
    else unreachable(outcome);
  }

  #deliver(pop: OpenPop, { parts }: Deliver): void {
    const { state } = this.#context;
    const recipient = pop.heir ?? pop;
    const { request } = recipient;
    const delivered = parts.map(({ queue, messages: { checkpoint, baseOffset: from, count } }) => ({
      group: request.group,
      topicId: queue.topic.id,
      queueId: queue.queueId,
      checkpoint,
      from,
      to: from + count,
    }));

    const mayDeliver =
      !recipient.isGone && !state.controls.isPaused(request.group) && this.#withdrawal(recipient) === null;
    if (!mayDeliver) {
      pop.become('returning');
      this.receipts.giveBack(delivered, request.topic, () => this.#answerEmpty(pop));
      return;
    }

    this.#open.close(pop);
    if (recipient !== pop) this.#open.close(recipient);
    this.#gatewayConsumers.answered(request, recipient.key, delivered);
    if (this.gate.isFair(request.group, request.topic)) {
      this.#pushCaches.delivered(this.#consumerOf(recipient), delivered);
    }

    const [given] = delivered.map(({ group, topicId, queueId, checkpoint: id }, at) => {
      const popped = state.pop.queue(group, topicId, queueId);
      const checkpoint = popped?.checkpoints.get(id);
      if (popped === undefined || checkpoint === undefined) return undefined;

      this.registry.delivered(this.#consumerOf(recipient), popped, checkpoint, request.invisibleMs);
      const { read, isRedelivery = false } = parts[at] as Part;
      noteDelivery(this.#context, group, checkpoint, read, isRedelivery);
      return checkpoint;
    });

    const answer = this.withLooks(recipient, parts);
    const isLast = this.#overdue.leavesNothing(pop, (parts[0] as Part).queue.topic);
    sendMessages(this.#context, recipient, answer, given, this.orders.imposedOn(recipient.asked), isLast);
  }

  #park(pop: OpenPop, outcome: Park): void {
    const { topic, forMs } = outcome;
    const rechecks = pop.isWithoutSuspects || (isKeyed(pop.request) && this.#context.state.pop.room.isScarce);
    const parkMs = rechecks ? Math.min(forMs, RECHECK_MS) : forMs;
    // If the pop has an heir, the heir waits in its place.
    const mayWait = !this.#isDraining && pop.heir === null;
    pop.failures = 0;

    if (mayWait && this.#parked.park(pop, topic, parkMs)) return;
    if (!this.#overdue.mayMiss(pop, outcome)) {
      this.#answerEmpty(pop);
      return;
    }

    const isParked = mayWait && this.#parked.parkOverdue(pop, topic, parkMs);
    if (!isParked) this.#refuse(pop, CANNOT_TELL);
  }

  #refuse(pop: OpenPop, { code, detail }: Refusal): void {
    if (pop.heir === null) {
      const cause = detail ?? causeOf(this.#context, code, pop.request);
      pop.session.refuse(pop.requestId, code, cause);
    }
    this.#close(pop);
  }

  #answerEmpty(pop: OpenPop): void {
    if (pop.heir === null) sendNothing(pop);
    this.#close(pop);
  }

  /** Closes a pop that got no messages. Its heir starts from the beginning. */
  #close(pop: OpenPop): void {
    this.#open.close(pop);
    if (pop.heir !== null) this.#begin(pop.heir);
  }

  #consumerOf(pop: OpenPop): KnownConsumer {
    pop.consumer ??= this.registry.popped(pop.session, pop.request, this.#context.limits.maxPullWaitMs);
    return pop.consumer;
  }

  /** @returns null if the session still has its permissions */
  #withdrawal({ session, request }: OpenPop): Refusal | null {
    const { access } = this.#context;
    let cause = access.refusalSince(session, 'pop', OPERATIONS.pop.needs, request);
    // The owner of these retries or dead letters may have begun to read a further topic.
    if (access.mode === 'enforce' && ownerOfTopic(request.topic) !== null)
      cause ??= new GroupAccess(this.#context, session, 'pop').lettersRefusal(request.topic, []);
    return cause === null ? null : refusal('NO_PERMISSION', cause);
  }

  // ---- events -------------------------------------------------------------------------------------------------------

  /** A consumer closes. Its open pops end: messages delivered to them would only be hidden from the other consumers. */
  end(session: Session, requestId: number, { group, topic, consumer }: RequestBody<'popEnd'>): void {
    for (const pop of this.#open.of(session)) {
      if (pop.request.group !== group || pop.request.topic !== topic) continue;
      if (consumer !== undefined && pop.request.consumer?.id !== consumer) continue;

      pop.isEnded = true;
      const wasParked = this.#parked.release(pop);
      if (wasParked) this.#answerEmpty(pop);
    }

    this.#filterClaims.release(session, group, topic);
    this.registry.ended(session, group, topic);

    // The consumer is about to wait for its last acknowledgements.
    this.#gathered.hurry();
    session.respond(Op.popEnd, requestId, {});
  }

  /**
   * A send is proposed, so parked pops may take its messages ahead. Costs two look-ups if no pop waits for the topic.
   * @param isGuarded apply stores the batch only if a condition holds, such as a free deduplication key
   */
  batchProposed(queue: QueueState, index: number, batch: Uint8Array, isGuarded: boolean): void {
    const { topic } = queue;
    const isAwaited = this.#parked.hasAny(topic.id) || this.#arrivals.has(topic);
    const mayTakeAhead = isAwaited && (!isGuarded || this.#expectsStored(topic, batch));
    if (!mayTakeAhead) {
      this.#arrivals.miss(topic, index);
      return;
    }

    this.#arrivals.add({ index, queue, messages: batchCount(batch, 0), bytes: batch.length });
    if (this.#growing.size === 0) this.#context.replica.beforeGroupCloses(() => this.#takeAhead());
    this.#growing.add(topic);
  }

  /**
   * Whether a guarded batch is likely to be stored. A take for a duplicate would be fenced, and so would the takes
   * behind it. With priorities, lower ones would pass their messages meanwhile, so such a topic never takes the risk.
   */
  #expectsStored({ id: topicId, priorities }: TopicState, body: Uint8Array): boolean {
    const { replica, state } = this.#context;
    return priorities === 0 && state.guards.wouldAdmit({ body, topicId, logTimeMs: replica.logTimeMs() });
  }

  /** A take in the same write group as its messages saves a waiting consumer one round of consensus. */
  #takeAhead(): void {
    const topics = this.#growing;
    this.#growing = new Set();

    let left = MAX_AHEAD.pops;
    for (const topic of topics) {
      if (topic.priorities > 0 && !this.#arrivals.isComplete(topic)) continue;

      for (const lot of this.#parked.lotsOf(topic.id, MAX_AHEAD.groups)) {
        for (const pop of lot) {
          const source = this.#sourceAhead(pop, topic);
          if (source === null) break;
          const wasParked = this.#parked.release(pop);
          if (!wasParked) break;

          this.#attempt(pop, source);
          // An attempt that has ended already was refused by the replica, and the next one would be, too.
          if (pop.state !== 'attempting') return;

          left--;
          if (left === 0) return;
        }
      }
    }
  }

  #sourceAhead(pop: OpenPop, topic: TopicState): PopSource | null {
    const { group } = pop.request;
    const logTimeMs = this.#context.replica.logTimeMs();
    if (pop.isGone || this.gate.limitsRate(group, topic.name)) return null;
    const heldUntilMs = this.gate.admit(pop, topic, logTimeMs);
    if (heldUntilMs !== null) return null;

    const starts = this.#sources.ahead(topic, this.#arrivals.queuesOf(topic), pop.request, logTimeMs);
    const takes = this.#arrivals.takes(starts, new Room(this.#context, pop.request));
    const [first] = takes;
    if (first === undefined || 'code' in this.#topicOf(pop)) return null;
    if (pop.request.perKey !== undefined && !this.#isFairAhead(pop, topic, takes, logTimeMs)) return null;

    return { group, queue: first.queue, from: first.from, step: 'takeAhead', checkpoint: null, takes };
  }

  /**
   * Whether a pop of a fair group may take arriving jobs without their keys. It may if it gets all jobs that could
   * start, because fairness then has nothing to decide.
   */
  #isFairAhead(pop: OpenPop, topic: TopicState, takes: readonly Take[], logTimeMs: number): boolean {
    if (pop.isSated() || isLongSearch(topic, { ...pop.request, queueId: -1 })) return false;
    if (!this.#arrivals.isComplete(topic)) return false;

    return topic.queues.every((queue) => {
      const taken = takes.find((take) => take.queue === queue)?.count ?? 0;
      return this.#sources.leavesNoChoice(queue, taken, this.#arrivals.endOf(queue), pop.request, logTimeMs);
    });
  }

  /** Gives sleeping jobs whose wait is over to parked pops, in the open write group. The caller must still wake them. */
  offer(jobs: readonly Sleeping[]): void {
    for (const alike of Map.groupBy(jobs, ({ queue }) => `${queue.topicId} ${queue.group}`).values()) {
      const { group, topicId } = (alike[0] as Sleeping).queue;
      const topic = this.#context.state.topics.withId(topicId);
      // With priorities or keys, a search must choose the next message.
      if (topic === undefined || topic.priorities > 0) continue;

      let left = alike;
      for (const pop of Iterator.from(this.#parked.of(topicId, group)).take(MAX_AHEAD.pops).toArray()) {
        const choices = this.#mayGetWoken(pop, topic) ? chooseWoken(topic, pop.request, left) : [];
        const [first] = choices;
        if (first === undefined || !this.#parked.release(pop)) break;

        const chosen = new Set(choices.flatMap(({ retries }) => retries));
        left = left.filter(({ checkpoint }) => !chosen.has(checkpoint));
        this.#attempt(pop, { group, queue: first.queue, from: 0, step: 'wake', checkpoint: null, choices });
        if (left.length === 0) break;
      }
    }
  }

  #mayGetWoken(pop: OpenPop, topic: TopicState): boolean {
    if (pop.isGone || pop.asked.queueId >= 0 || 'code' in this.#topicOf(pop)) return false;
    return this.gate.admit(pop, topic, this.#context.replica.logTimeMs()) === null && !isKeyed(pop.request);
  }

  /** A queue grew. Costs two look-ups if no pop waits for its topic. */
  grew(topicId: number): void {
    this.#parked.grew(topicId);
    this.#lookAhead.grew(topicId);
  }

  /** Called after each run of applied entries: wakes the pops that these may serve. */
  afterApply(): void {
    this.#arrivals.applied(this.#context.state.appliedIndex);
    this.#lookAhead.afterApply();
    this.#parked.wakeGrown();
  }

  groupChanged(group: string): void {
    this.#reservations.voidCursors(group);
    this.#sources.forgetIfMissing(group);
    this.orders.groupChanged(group);
    this.#parked.groupChanged(group);
  }

  controlsChanged(group: string): void {
    this.#lookAhead.forgetGroup(group);
    this.#parked.groupChanged(group);
  }

  topicDeleted(topicId: number): void {
    this.#lookAhead.forgetTopic(topicId);
    this.#parked.releaseTopic(topicId, (pop) => this.#act(pop, topicGone(pop)));
  }

  /** Ends the pops for which the session has no permission any more. One that is being served gets no messages. */
  *recheck(session: Session): Iterable<void> {
    for (const pop of this.#open.of(session)) {
      const withdrawal = pop.state === 'closed' ? null : this.#withdrawal(pop);
      if (withdrawal !== null) {
        pop.isEnded = true;
        const wasParked = this.#parked.release(pop);
        if (wasParked) this.#act(pop, withdrawal);
      }
      yield;
    }
  }

  opened(session: Session): void {
    this.#closedWorkers?.opened(session);
  }

  closed(session: Session): void {
    this.#closedWorkers?.closed(session);
    for (const pop of this.#open.of(session)) {
      const wasParked = this.#parked.release(pop);
      if (wasParked) this.#close(pop);
    }

    this.registry.sweep();
    this.#filterClaims.sweep();
  }

  /** From here on, pops are answered or refused at once. */
  drain(): void {
    this.#isDraining = true;
    this.#parked.wakeAll();
  }

  /** Retries may have become due. */
  timeStepped(): void {
    this.#parked.wakeAll();
  }

  leadershipLost(): void {
    this.#reservations.clear();
    this.#sources.clear();
    this.#arrivals.clear();
    this.#lookAhead.clear();
    this.#context.state.pop.dropWatchers();
    this.registry.clear();
    this.#filterClaims.clear();
    this.orders.clear();
    this.#parked.wakeAll();
  }
}

const topicGone = ({ request }: OpenPop): Refusal => refusal('TOPIC_NOT_FOUND', noTopicText(request.topic));

function popFault({ maxMessages, invisibleMs, maxAttempts, queueId }: PopRequest): string | null {
  if (!(maxMessages >= 1 && maxMessages <= MAX_POP_MESSAGES)) {
    return `maxMessages must be from 1 to ${MAX_POP_MESSAGES}, not ${maxMessages}`;
  }
  if (!(invisibleMs >= MIN_INVISIBLE_MS && invisibleMs <= MAX_INVISIBLE_MS)) {
    return `invisibleMs must be from ${MIN_INVISIBLE_MS} to ${MAX_INVISIBLE_MS}, not ${invisibleMs}`;
  }
  if (!(maxAttempts >= 1)) return `maxAttempts must be at least 1, not ${maxAttempts}`;
  return queueId >= -1 ? null : `queueId must be a queue's number, or -1 for any, not ${queueId}`;
}
