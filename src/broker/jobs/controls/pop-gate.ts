import type { LimitUse } from '../../../protocol/operations/group-controls.ts';
import type { PopRequest } from '../../../protocol/operations/pops.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { Borrower } from '../../rescaling/loans/borrower.ts';
import { Lender } from '../../rescaling/loans/lender.ts';
import { ALL_IN_USE, type LoanParts } from '../../rescaling/loans/parts.ts';
import type { Seal } from '../../rescaling/seals/state/seals.ts';
import { KeyIndex } from '../pop/by-key/key-index.ts';
import { inOrder, type ServedRequest, sealFor } from '../pop/by-key/pop-order.ts';
import type { WorkerOrders } from '../pop/consumers/worker-orders.ts';
import { withGroupLimit } from '../pop/serving/redelivery.ts';
import type { Reservation } from '../pop/serving/reservations.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';
import type { PopReceipt } from '../pop/state/commands.ts';
import { keyRatesUsedForMs } from './key-rate-use.ts';
import type { LimitShare } from './state/limit-share.ts';

/** A limit counts as reached for this long after it has held a pop back. */
const REACHED_MS = 5_000;

type LimitKind = NonNullable<LimitUse['reached']>;

/** A pop, as the gate sees it. */
export interface GatedPop {
  /** As the client has sent it. */
  readonly asked: PopRequest;
  /** As it is served: with the group's settings, and for no more messages than the limits allow. */
  request: ServedRequest;
}

/** The part of a rate that is reserved for one delivery. */
export interface Permit {
  readonly group: string;
  readonly topic: string;
  readonly messages: number;
  /** Time in which the rate allows one message. */
  readonly intervalMs: number;
}

/** When a limit last held a pop back. */
interface Throttling {
  readonly kind: LimitKind;
  readonly atMs: number;
}

/**
 * Applies a group's controls to its pops, at the leader: its pause, order, fairness, rate and concurrency. The pop
 * service calls admit() before each search, and reserve() when the search has found messages.
 *
 * Apply need not check the limits again. A ready leader has applied all deliveries of earlier terms, and counts its own
 * from their admission on: first as reserved, then in the replicated state. For a moment a delivery counts twice, but
 * it never counts less than once. It stops counting when its acknowledgement is proposed: its handler has ended then,
 * whatever becomes of that entry.
 */
export class PopGate {
  readonly lender: Lender;
  readonly borrower: Borrower;
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #orders: WorkerOrders;
  readonly #wake: (topicId: number, group: string) => void;
  readonly #dueAtMs: LoanParts['dueAtMs'];
  /** The groups whose pops each seal has held back. Only the descriptions and the health of groups read it. */
  readonly #stopping = new WeakMap<Seal, Set<string>>();
  /**
   * The messages that running attempts have reserved under a limit, by keyOf(). They count until the attempt ends, even
   * after a change of the limit or of the leader.
   */
  readonly #reserved = new Map<string, number>();
  readonly #throttlings = new WeakMap<LimitShare, Throttling>();
  /** Offsets whose acknowledgements are proposed. */
  readonly #finishing = new WeakMap<Checkpoint, Set<number>>();

  constructor(parts: Omit<LoanParts, 'running'> & { readonly orders: WorkerOrders }) {
    this.#context = parts.context;
    this.#commands = parts.commands;
    this.#orders = parts.orders;
    this.#wake = parts.wake;
    this.#dueAtMs = parts.dueAtMs;
    const ofLoans: LoanParts = { ...parts, running: (group, topic) => this.#running(group, topic) };
    this.lender = new Lender(ofLoans);
    this.borrower = new Borrower(ofLoans);
  }

  /**
   * Begins an attempt to serve a pop, and sets its `request`.
   * @returns null if it may get messages now; else the log time at which to try again, Infinity: when it is woken
   */
  admit(pop: GatedPop, topic: TopicState, logTimeMs: number): number | null {
    const heldUntilMs = this.#admit(pop, topic, logTimeMs);
    const { group } = pop.request;
    const seal = sealFor(this.#context.state.seals, topic.id, pop.request);
    if (seal !== undefined) this.#stopping.set(seal, (this.#stopping.get(seal) ?? new Set<string>()).add(group));
    return heldUntilMs;
  }

  stopsAt(seal: Seal, group: string): boolean {
    return this.#stopping.get(seal)?.has(group) === true;
  }

  #admit(pop: GatedPop, topic: TopicState, logTimeMs: number): number | null {
    const { asked } = pop;
    const controls = this.#context.state.controls.of(asked.group);
    pop.request = inOrder(asked, this.#orders.imposedOn(asked));
    if (controls === undefined) return null;
    pop.request = withGroupLimit(pop.request, controls.settings.maxAttempts);
    if (controls.pause !== null) return Number.POSITIVE_INFINITY;
    const perKey = this.#context.state.controls.keyLimit(asked.group, topic);
    if (perKey !== undefined && pop.request.ordered) this.#noteUnfair(asked);
    else if (perKey !== undefined) pop.request = { ...pop.request, perKey };
    const share = controls.limits.get(topic.name);
    return share === undefined ? null : this.#limit(pop, topic, share, logTimeMs);
  }

  /** Order by queue leaves no choice among the keys, so the pop is served without fairness and without their limits. */
  #noteUnfair({ group, topic }: PopRequest): void {
    const { metrics, observations } = this.#context;
    if (observations.unfair.add(`${group} ${topic}`, { group, topic }) > 1) return;
    const remedy = `run 'ledgermq group set ${group} --order key'`;
    metrics.event('fairness ignored', { group, topic, reason: 'its consumers ask for order by queue', remedy });
  }

  #limit(pop: GatedPop, topic: TopicState, share: LimitShare, logTimeMs: number): number | null {
    const { group, maxMessages } = pop.request;
    // After a job queue has moved, a closed broker group may still have jobs, and needs a loan of the limit for them.
    // `elsewhere` is the number of jobs that other broker groups run under this share of the limit.
    const borrows = this.borrower.borrows(group, topic);
    const dueAtMs = borrows ? this.#dueAtMs(topic, pop.request) : 0;
    if (dueAtMs > logTimeMs) return dueAtMs;
    const elsewhere = borrows
      ? this.borrower.claim(topic, pop.request)
      : this.lender.lentAgainst(topic, pop.request, share);
    if (elsewhere >= ALL_IN_USE)
      return this.#throttle(share, share.hasRate ? 'rate' : 'concurrency', Number.POSITIVE_INFINITY);

    const reserved = this.#reserved.get(keyOf(topic.id, group)) ?? 0;
    let messages = share.allowance(logTimeMs) - reserved;
    if (messages <= 0) return this.#throttle(share, 'rate', logTimeMs + share.waitMs(reserved + 1, logTimeMs));
    if (share.limit.concurrency > 0) {
      const inProgress = this.#context.state.pop.inProgress(group, topic.id, logTimeMs, this.#unfinished);
      messages = Math.min(messages, share.concurrency - inProgress.messages - reserved - elsewhere);
      if (messages <= 0) return this.#throttle(share, 'concurrency', inProgress.firstEndMs);
    }
    if (messages < maxMessages) pop.request = { ...pop.request, maxMessages: messages };
    return null;
  }

  /**
   * For loans: how much of the limit this broker group still uses, as a number of jobs or ALL_IN_USE. The other broker
   * group knows neither this one's rate nor the keys of its jobs, so it must wait until those have no effect any more.
   */
  #running(group: string, topic: TopicState): number {
    const { replica, state } = this.#context;
    const share = this.#shareOf(group, topic.name);
    if (share === undefined) return 0;

    const reserved = this.#reserved.get(keyOf(topic.id, group)) ?? 0;
    const running = state.pop.inProgress(group, topic.id, replica.logTimeMs()).messages + reserved;
    const usesRate = share.hasRate && (reserved > 0 || share.emptyInMs(replica.logTimeMs()) > 0);
    const { concurrency = 0, messages = 0 } = share.limit.perKey ?? {};
    const usesKeys = (concurrency > 0 && running > 0) || (messages > 0 && reserved > 0);
    if (usesRate || usesKeys || keyRatesUsedForMs(this.#context, group, topic) > 0) return ALL_IN_USE;
    return share.limit.concurrency > 0 ? running : 0;
  }

  readonly #unfinished = (checkpoint: Checkpoint): number => {
    let { left } = checkpoint;
    for (const offset of this.#finishing.get(checkpoint) ?? []) if (!checkpoint.isAcked(offset)) left--;
    return left;
  };

  /**
   * The acknowledgement of the messages [from, to) is proposed.
   * @returns the function to call when it is applied or has failed
   */
  finishing(checkpoint: Checkpoint, from: number, to: number): () => void {
    const offsets = this.#finishing.get(checkpoint) ?? new Set<number>();
    this.#finishing.set(checkpoint, offsets);
    for (let offset = from; offset < to; offset++) offsets.add(offset);
    return () => {
      for (let offset = from; offset < to; offset++) offsets.delete(offset);
    };
  }

  #throttle(share: LimitShare, kind: LimitKind, untilMs: number): number {
    this.#throttlings.set(share, { kind, atMs: this.#context.clock.monotonicMs() });
    return untilMs;
  }

  /**
   * There are messages for a pop that was admitted in this turn. Reading them may take a while, so their number is
   * reserved first.
   * @returns null if the group has no rate on the topic
   */
  reserve({ group, topic, maxMessages: messages }: PopRequest, reservation: Reservation): Permit | null {
    const share = this.#shareOf(group, topic);
    if (share === undefined) return null;
    const key = keyOf(reservation.queue.topic.id, group);
    this.#addReserved(key, messages);
    reservation.spareLimitFrom = 0;
    reservation.onRelease(() => this.#addReserved(key, -messages));
    return share.hasRate ? { group, topic, messages, intervalMs: share.intervalMs } : null;
  }

  #addReserved(key: string, messages: number): void {
    const reserved = (this.#reserved.get(key) ?? 0) + messages;
    if (reserved > 0) this.#reserved.set(key, reserved);
    else this.#reserved.delete(key);
  }

  /**
   * Proposes the entry that charges a delivery to the group's rate. Call it just before the delivery is proposed. If
   * the log has no room for the charge, it has none for the delivery either.
   */
  charge({ group, topic, messages: permitted }: Permit, messages: number): void {
    if (messages === 0 || !this.limitsRate(group, topic)) return;
    this.#commands.propose(
      { type: 'groupRateCharge', group, topic, messages: Math.min(messages, permitted) },
      () => undefined,
    );
  }

  /**
   * Takes back the charges to the rates for a job that cannot run yet, because it waits for its parts. Call it just
   * before its return is proposed.
   */
  refund(topic: string, [group, topicId, queueId, id, offset]: PopReceipt): void {
    const { replica, state } = this.#context;
    const popped = state.pop.queue(group, topicId, queueId);
    const checkpoint = popped?.checkpoints.get(id);
    if (checkpoint === undefined || !state.notes.isMarked(group, topicId)) return;
    const ageMs = replica.logTimeMs() - checkpoint.delivery.sinceMs;
    const bucket = KeyIndex.of(popped)?.bucketAt(offset);
    if (bucket?.mayRefund(ageMs) === true) bucket.charge(-1, replica.logTimeMs());
    if (this.#shareOf(group, topic)?.mayRefund(ageMs) === true)
      this.#commands.propose({ type: 'groupRateCharge', group, topic, messages: -1 }, () => this.#wake(topicId, group));
  }

  /** Messages were acknowledged, have failed or were returned. Wakes the pops that a limit may have held back. */
  settled(group: string, topic: string): void {
    if (this.limitsConcurrency(group, topic) || this.isFair(group, topic))
      this.#wake(this.#context.state.topics.named(topic)?.id ?? 0, group);
  }

  limitsConcurrency(group: string, topic: string): boolean {
    return (this.#shareOf(group, topic)?.limit.concurrency ?? 0) > 0;
  }

  isFair(group: string, topic: string): boolean {
    return this.#shareOf(group, topic)?.limit.perKey !== undefined;
  }

  /** Order by queue leaves no choice among the keys. */
  ignoresKeys(group: string, topic: TopicState): boolean {
    return this.#orders.isByQueue(group, topic);
  }

  limitsRate(group: string, topic: string): boolean {
    return this.#shareOf(group, topic)?.hasRate === true;
  }

  /** A limit as operators see it: with the messages in progress, and whether it is reached. */
  useOf(group: string, share: LimitShare): LimitUse {
    const { clock, replica, state } = this.#context;
    const logTimeMs = replica.logTimeMs();
    const topicId = state.topics.named(share.limit.topic)?.id ?? 0;
    const inProgress = state.pop.inProgress(group, topicId, logTimeMs).messages;
    const isLent = this.lender.lent(topicId, group) > 0;
    const held = this.#throttlings.get(share);
    const recent =
      held !== undefined && (isLent || clock.monotonicMs() - held.atMs < REACHED_MS) ? held.kind : undefined;

    let reached = recent;
    if (inProgress >= share.concurrency) reached = 'concurrency';
    else if (share.allowance(logTimeMs) <= 0) reached = 'rate';
    return { ...share.limit, inProgress, ...(reached !== undefined && { reached }) };
  }

  #shareOf(group: string, topic: string): LimitShare | undefined {
    return this.#context.state.controls.of(group)?.limits.get(topic);
  }
}

const keyOf = (topicId: number, group: string): string => `${topicId} ${group}`;
