import type { ErrorCode } from '../../../../protocol/errors.ts';
import { checkUserGroupName } from '../../../../protocol/names.ts';
import {
  MAX_INVISIBLE_MS,
  type PopChangeRequest,
  type PopReceiptFields,
  type PopRenewRequest,
  type PopRequest,
} from '../../../../protocol/operations/pops.ts';
import { MAX_RETRY_DELAY_MS } from '../../../../protocol/operations/retries.ts';
import { Op, type RequestBody } from '../../../../protocol/operations.ts';
import type { RequestKey } from '../../../../protocol/request-key.ts';
import { noteAttemptEnd } from '../../../admin/diagnosis/job-times.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { BrokerContext } from '../../../context.ts';
import { refuse, refuseWith } from '../../../requests/answers.ts';
import type { Asked, CommandDone, PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import { refusalError } from '../../../requests/refusals/causes.ts';
import type { Session } from '../../../requests/session.ts';
import type { CommandOf, PlainCommand } from '../../../state/commands.ts';
import { nameRefusal } from '../../../state/name-refusal.ts';
import type { PopGate } from '../../controls/pop-gate.ts';
import type { LongAttempts } from '../../events/long-attempts.ts';
import { noteFailed, noteReturned } from '../../health/events.ts';
import type { EndState } from '../by-key/key.ts';
import { KeyIndex } from '../by-key/key-index.ts';
import type { ConsumerRegistry, KnownConsumer } from '../consumers/consumer-registry.ts';
import type { Delivered, GatewayConsumers } from '../consumers/gateway-consumers.ts';
import { Phase } from '../state/checkpoints.ts';
import type { PopReceipt, PopReleased } from '../state/commands.ts';
import type { ParkedPops } from '../waiting/parked-pops.ts';
import type { PopDeadLetters } from './pop-dead-letters.ts';
import { StepWait } from './step-wait.ts';

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly deadLetters: PopDeadLetters;
  readonly consumers: GatewayConsumers;
  readonly registry: ConsumerRegistry;
  readonly gate: PopGate;
  readonly parked: ParkedPops;
  readonly longAttempts: LongAttempts;
}

/**
 * For each way in which `popRelease` ends an attempt: the phase of the job's checkpoint, and its state in a key index.
 */
const RELEASED = {
  failed: { phase: Phase.failed, state: 'retrying' },
  returned: { phase: Phase.returned, state: 'postponed' },
  waiting: { phase: Phase.sleeping, state: 'postponed' },
} as const;

/** Serves consumers that change the invisible time of popped messages, return them or give them up. */
export class PopReceipts {
  readonly #parts: Parts;
  /** Messages that are becoming dead letters, by request key: a repeated request gets the answer of the first one. */
  readonly #deadLettering = new Map<string, Promise<void>>();
  readonly stepWait: StepWait;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.stepWait = new StepWait(parts.context);
  }

  /** A job was removed. Like an acknowledgement, that may free its key or its share of a limit, so pops are woken. */
  removed(topic: string, group: string): void {
    this.#parts.parked.wakeOrdered(topic, group);
    this.#parts.gate.settled(group, topic);
  }

  /** Wakes the group's pops, now or in `inMs`, because jobs have become due before their time. */
  hastened(topic: string, group: string, inMs = 0): void {
    if (inMs > 0) this.#parts.parked.visibleIn(topic, group, inMs);
    else this.#parts.parked.wakeGroup(this.#parts.context.state.topics.named(topic)?.id ?? 0, group);
  }

  #holderOf(group: string, topicId: number, queueId: number, id: number): KnownConsumer | undefined {
    const { context, registry } = this.#parts;
    const checkpoint = context.state.pop.queue(group, topicId, queueId)?.checkpoints.get(id);
    return checkpoint === undefined ? undefined : registry.holderOf(checkpoint);
  }

  /**
   * Tells the registry which worker has a message after a change of its invisible time. Call it before that change.
   * @returns the function to call with the checkpoint that the message has afterwards
   */
  #keeping(
    session: Session,
    request: PopChangeRequest | PopRenewRequest,
    sender?: KnownConsumer,
  ): (id: number) => void {
    const { group, topic, queueId, checkpoint, invisibleMs } = request;
    const { context, registry } = this.#parts;
    const topicId = context.state.topics.named(topic)?.id ?? 0;
    const holder = sender ?? this.#holderOf(group, topicId, queueId, checkpoint);
    return (id) => {
      const queue = context.state.pop.queue(group, topicId, queueId);
      const kept = queue?.checkpoints.get(id);
      if (queue !== undefined && kept?.isHeld === true) registry.kept(holder, session, queue, kept, invisibleMs);
    };
  }

  /**
   * Serves `popChange`: a consumer extends the invisible time of a message, reports its failure, or returns messages.
   */
  change(session: Session, requestId: number, request: PopChangeRequest, key: RequestKey | null): void {
    const { context, commands, parked } = this.#parts;
    const { group, topic, count } = request;
    const isReturn = request.begun === false;
    const sleeps = isReturn && request.isWaiting === true && (count ?? 1) === 1;
    const invisibleMs = sleeps ? MAX_INVISIBLE_MS : request.invisibleMs;
    const kept = this.#keeping(session, request);
    const done = (error: ErrorCode | null, _results: readonly number[], index: number): void => {
      if (error === null) kept(context.state.tokens.of(index));
      if (error === null && isReturn) noteReturned(context, request, context.state.tokens.of(index));
      if (error !== null) refuse(this.#parts.context, session, requestId, error, request);
      else if (isReturn)
        session.respond(Op.popChange, requestId, { checkpoint: 0, ...(count !== undefined && { count }) });
      else session.respond(Op.popChange, requestId, { checkpoint: context.state.tokens.of(index) });
      parked.visibleIn(topic, group, invisibleMs);
      this.#parts.gate.settled(group, topic);
    };
    if (commands.repeated(key, done)) return;
    const maxMs = isReturn || request.state === 'failed' ? MAX_RETRY_DELAY_MS : MAX_INVISIBLE_MS;
    const receipt = invisibleMs > maxMs ? 'BAD_REQUEST' : this.#receipt(group, topic, request);
    if (typeof receipt === 'string') {
      if (receipt === 'BAD_REQUEST') session.refuse(requestId, receipt, tooLongText(invisibleMs, maxMs));
      else refuse(this.#parts.context, session, requestId, receipt, request);
      return;
    }
    const [, topicId, queueId, checkpoint, offset] = receipt;
    const returned = { group, topicId, queueId, checkpoint, from: offset, to: offset + (count ?? 1), invisibleMs };
    const command: PlainCommand = isReturn
      ? { type: sleeps ? 'popSleep' : 'popReturn', ...returned }
      : this.#changeOf(receipt, request);
    const isFailure = !isReturn && command.type !== 'popChange' && request.state !== 'isolated';

    // A request without `state` is a failure if it shortens the invisible time. After a step of log time
    // (step-wait.ts), that could no longer be seen, so the state is filled in now.
    const serveLater = (): void =>
      this.change(session, requestId, isFailure ? { ...request, state: 'failed' } : request, key);
    const postpones = (isFailure || isReturn) && request.invisibleMs > 0;
    if (postpones && this.stepWait.holds(serveLater)) return;

    if (isFailure) this.#noteFailure(receipt);
    if (isReturn && request.isWaiting === true) this.#parts.gate.refund(topic, receipt);
    if (isFailure) commands.propose(command, this.#ending(receipt, 1, 'retrying', done), [], withStack(key, request));
    else if (!isReturn) commands.propose(command, done, [], { key });
    else
      commands.propose(
        command,
        this.#ending(receipt, count ?? 1, 'postponed', this.#refunding(receipt, request, done)),
        [],
        { key },
      );
  }

  /** Serves `popRelease`: a worker reports the failures and returns of several jobs, for one entry. */
  release(session: Session, requestId: number, request: RequestBody<'popRelease'>, key: RequestKey | null): void {
    const { context, commands, gate, parked } = this.#parts;
    const { group, topic, member } = request;
    const stacks = context.state.featureLevel >= LevelOf.jobHistory ? (request.stacks ?? []) : [];
    // The command has one list of texts, in which the stacks follow the reasons.
    const reasons = [...request.reasons, ...stacks];
    const jobs = request.jobs.map((job) => (job.as === 'waiting' ? { ...job, invisibleMs: MAX_INVISIBLE_MS } : job));

    let done: CommandDone = (error, errors, _index, before) => {
      if (error === null && before === null) this.#noteReturns(request, errors);
      if (error === null) session.respond(Op.popRelease, requestId, { errors });
      else refuse(context, session, requestId, error, { group, topic });
      parked.visibleIn(topic, group, Math.min(...jobs.map(({ invisibleMs }) => invisibleMs)));
      gate.settled(group, topic);
    };

    const fault = releaseFault(request);
    if (fault !== null) {
      session.refuse(requestId, 'BAD_REQUEST', fault);
      return;
    }
    if (commands.repeated(key, done)) return;

    const topicId = this.#topicId(group, topic);
    if (typeof topicId === 'string') {
      refuse(context, session, requestId, topicId, { group, topic });
      return;
    }
    const postpones = request.jobs.some(({ invisibleMs }) => invisibleMs > 0);
    if (postpones && this.stepWait.holds(() => this.release(session, requestId, request, key))) return;

    const released = jobs.map(
      ({ queueId, checkpoint, offset, as, invisibleMs, reason, stack = Infinity }): PopReleased => {
        const receipt = [group, topicId, queueId, checkpoint, offset] as const;
        if (as === 'failed') this.#noteFailure(receipt);
        if (as === 'waiting') gate.refund(topic, receipt);
        done = this.#ending(receipt, 1, RELEASED[as].state, done);
        const job = [queueId, checkpoint, offset, invisibleMs, RELEASED[as].phase, reason] as const;
        return stack < stacks.length ? [...job, request.reasons.length + stack] : job;
      },
    );
    commands.propose({ type: 'popRelease', group, topicId, member, reasons, jobs: released }, done, [], { key });
  }

  #noteReturns({ group, topic, jobs }: RequestBody<'popRelease'>, errors: readonly number[]): void {
    for (const [at, { queueId, as, invisibleMs }] of jobs.entries()) {
      if (as === 'failed' || errors[at] !== 0) continue;
      noteReturned(this.#parts.context, { group, topic, queueId, invisibleMs, isWaiting: as === 'waiting' });
    }
  }

  /**
   * Refunds unstarted jobs to the rates of their keys. Otherwise a job would lose an interval each time that it meets a
   * busy worker.
   * @returns the callback for the entry of the return
   */
  #refunding(
    [group, topicId, queueId, id]: PopReceipt,
    { unstarted }: PopChangeRequest,
    done: CommandDone,
  ): CommandDone {
    const { pop, tokens } = this.#parts.context.state;
    const popped = pop.queue(group, topicId, queueId);
    const deliveredMs = popped?.checkpoints.get(id)?.delivery.sinceMs;
    if (unstarted === undefined || deliveredMs === undefined) return done;
    return (error, results, index, before) => {
      if (error === null && before === null) KeyIndex.of(popped)?.refund(unstarted, tokens.of(index), deliveredMs);
      done(error, results, index, before);
    };
  }

  /**
   * Tells the key index that a delivery ends, without waiting for apply. A worker reports a failure and pops at once.
   * If the job still counted as in progress, a slower key would get the free handler.
   * @returns the callback for the entry that ends the delivery, which must be proposed now
   */
  #ending(
    [group, topicId, queueId, id, offset]: PopReceipt,
    count: number,
    state: EndState,
    done: CommandDone,
  ): CommandDone {
    const popped = this.#parts.context.state.pop.queue(group, topicId, queueId);
    const checkpoint = popped?.checkpoints.get(id);
    const end = checkpoint && KeyIndex.of(popped)?.ending(checkpoint, offset, offset + count, state);
    if (end === undefined) return done;
    return (...result) => {
      end();
      done(...result);
    };
  }

  #noteFailure([group, topicId, queueId, id]: PopReceipt): void {
    const { context } = this.#parts;
    const checkpoint = context.state.pop.queue(group, topicId, queueId)?.checkpoints.get(id);
    if (checkpoint === undefined) return;
    noteAttemptEnd(context, group, checkpoint, 1);
    noteFailed(context, group, topicId, checkpoint, this.#parts.registry.holderOf(checkpoint));
  }

  #changeOf(receipt: PopReceipt, { invisibleMs, state: said, reason, member = '' }: PopChangeRequest): PlainCommand {
    const { replica, state } = this.#parts.context;
    const [group, topicId, queueId, id] = receipt;
    const untilMs = state.pop.queue(group, topicId, queueId)?.checkpoints.get(id)?.invisibleUntilMs ?? 0;
    const meant = said ?? (invisibleMs === 0 || replica.logTimeMs() + invisibleMs < untilMs ? 'failed' : 'working');
    if (meant === 'working') return { type: 'popChange', receipt, invisibleMs };
    if (meant === 'failed' && reason !== undefined) return { type: 'popFail', receipt, invisibleMs, member, reason };
    return { type: 'popChangePhase', receipt, invisibleMs, phase: Phase[meant] };
  }

  /** Serves `popBackOff`: returns one job for a time. In a fair group, its key starts no other job meanwhile. */
  backOff(session: Session, requestId: number, request: RequestBody<'popBackOff'>, key: RequestKey | null): void {
    const { context, commands, gate, parked } = this.#parts;
    const { group, topic, queueId, checkpoint, offset, forMs: invisibleMs } = request;
    const done = (error: ErrorCode | null): void => {
      if (error !== null) refuse(context, session, requestId, error, request);
      else session.respond(Op.popBackOff, requestId, { isFair: gate.isFair(group, topic) });
      parked.visibleIn(topic, group, invisibleMs);
      gate.settled(group, topic);
    };
    if (commands.repeated(key, done)) return;
    if (this.stepWait.holds(() => this.backOff(session, requestId, request, key))) return;

    const receipt = this.#receipt(group, topic, request);
    const returned = { group, queueId, checkpoint, from: offset, to: offset + 1, invisibleMs };
    if (typeof receipt === 'string') refuse(context, session, requestId, receipt, request);
    else
      commands.propose(
        { type: 'popBackOff', topicId: receipt[1], ...returned },
        this.#ending(receipt, 1, 'resting', done),
        [],
        { key },
      );
  }

  /** Serves `popRenew`: keeps a delivery invisible while its consumer is alive. Its receipts stay valid. */
  renew(session: Session, requestId: number, request: PopRenewRequest): void {
    const { context, commands, consumers, registry } = this.#parts;
    const { group, topic, consumer, invisibleMs, isHeard, worker } = request;
    const command = this.#renewal(request);
    if (invisibleMs > MAX_INVISIBLE_MS) session.refuse(requestId, 'BAD_REQUEST', tooLongText(invisibleMs));
    else if (typeof command === 'string') refuse(context, session, requestId, command, request);
    else if (!isHeard && !consumers.isAlive(group, consumer))
      session.respond(Op.popRenew, requestId, { isRenewed: false });
    else {
      // Not after apply, which could undo a popEnd that follows this request.
      if (worker === 'open') registry.working(session, group, topic);
      const kept = this.#keeping(session, request, registry.workingOverHttp(request));
      const done: CommandDone = (error) => {
        if (error !== null) return refuse(context, session, requestId, error, request);
        kept(request.checkpoint);
        session.respond(Op.popRenew, requestId, {
          isRenewed: true,
          ...(worker !== undefined && { lost: this.#lostOf(request) }),
        });
      };
      commands.propose(command, done, [], this.#parts.longAttempts.askedFor(command));
    }
  }

  /** The messages of a renewal that are settled, or were delivered again. */
  #lostOf({ group, topic, queueId, checkpoint, offsets }: PopRenewRequest): number[] {
    const { topics, pop } = this.#parts.context.state;
    const given = pop.queue(group, topics.named(topic)?.id ?? 0, queueId)?.checkpoints.get(checkpoint);
    return offsets.filter((offset) => given?.contains(offset) !== true || given.isAcked(offset));
  }

  /**
   * The command for a renewal, or why it is refused. A gateway also renews deliveries that were acknowledged through
   * another gateway. Refusing these here saves their entries.
   */
  #renewal(request: PopRenewRequest): CommandOf<'popRenew'> | ErrorCode {
    const { group, topic, queueId, checkpoint, offsets, invisibleMs, consumer, ageMs } = request;
    const { context, consumers } = this.#parts;
    const refusal = popRefusal(context, group);
    if (refusal !== null) return refusal;
    const topicId = context.state.topics.named(topic)?.id;
    const left = offsets.length - this.#lostOf(request).length;
    if (topicId === undefined || left === 0) return 'RECEIPT_EXPIRED';
    // An answer that was lost behind a proxy would stay invisible as long as its consumer lives. One settled message
    // shows that it arrived.
    if (left === offsets.length && consumers.mayHaveMissed(group, consumer, ageMs)) return 'RECEIPT_EXPIRED';
    return { type: 'popRenew', group, topicId, queueId, checkpoint, invisibleMs };
  }

  /** Serves `popHeartbeat`: a gateway reports on the connection of one of RocketMQ's push consumers. */
  heartbeat(session: Session, requestId: number, { group, consumer, isBroken }: RequestBody<'popHeartbeat'>): void {
    const refusal = popRefusal(this.#parts.context, group);
    if (refusal !== null) {
      refuse(this.#parts.context, session, requestId, refusal, { group });
      return;
    }
    this.#parts.consumers.heard(group, consumer, isBroken);
    session.respond(Op.popHeartbeat, requestId, {});
  }

  /** Makes one message a dead letter, whatever number of attempts it has left. */
  deadLetter(session: Session, requestId: number, request: RequestBody<'popDeadLetter'>, key: RequestKey | null): void {
    const respond = (): void => session.respond(Op.popDeadLetter, requestId, {});
    if (this.#parts.commands.repeated(key, respond)) return;
    this.#deadLetterOnce(request, key).then(respond, (error: unknown) => refuseWith(session, requestId, error));
  }

  #deadLetterOnce(request: RequestBody<'popDeadLetter'>, key: RequestKey | null): Promise<void> {
    if (key === null) return this.giveUp(request);
    const name = `${key.client} ${key.number}`;
    const moved =
      this.#deadLettering.get(name) ?? this.giveUp(request, key).finally(() => this.#deadLettering.delete(name));
    this.#deadLettering.set(name, moved);
    return moved;
  }

  /**
   * Makes one popped message a dead letter, for deadLetter() or for the leader itself.
   * @throws LedgerError RECEIPT_EXPIRED, and as PopDeadLetters.giveUp()
   */
  async giveUp(request: RequestBody<'popDeadLetter'>, key: RequestKey | null = null): Promise<void> {
    const { context, deadLetters, gate, parked } = this.#parts;
    const { group, topic, queueId, offset } = request;
    const receipt = this.#receipt(group, topic, request);
    if (typeof receipt === 'string') throw refusalError(context, receipt, request);
    const queue = context.state.topics.queue(receipt[1], queueId);
    const checkpoint = context.state.pop.queue(group, receipt[1], queueId)?.checkpoints.get(request.checkpoint);
    if (queue === undefined || checkpoint?.contains(offset) !== true)
      throw refusalError(context, 'RECEIPT_EXPIRED', request);
    this.#noteFailure(receipt);
    try {
      await deadLetters.giveUp(receipt, queue, checkpoint, { key }, request);
    } finally {
      // Wakes pops that wait for the next message in order, or for this one if it could not be moved.
      parked.visibleIn(topic, group, 0);
      gate.settled(group, topic);
    }
  }

  /**
   * Returns the messages of an answer that this pop's consumer has not got, perhaps through another gateway. They wake
   * the pop.
   */
  returnMissed(request: PopRequest, key: RequestKey | null): void {
    if (request.attempt === undefined) return;

    const { context, consumers } = this.#parts;
    const isHeld = ({ group, topicId, queueId, checkpoint }: Delivered): boolean =>
      context.state.pop.queue(group, topicId, queueId)?.checkpoints.has(checkpoint) === true;
    this.giveBack(consumers.missed(request, key).filter(isHeld), request.topic, () => undefined);
  }

  /** Returns messages that no consumer got. @param done called after the last of them */
  giveBack(returned: readonly Delivered[], topic: string, done: () => void): void {
    const { commands, parked } = this.#parts;
    let pending = returned.length;
    for (const delivered of returned) {
      commands.propose({ type: 'popReturn', ...delivered, invisibleMs: 0 }, () => {
        if (--pending === 0) done();
        parked.visibleIn(topic, delivered.group, 0);
      });
    }
  }

  #receipt(
    group: string,
    topicName: string,
    { queueId, checkpoint, offset }: PopReceiptFields,
  ): PopReceipt | ErrorCode {
    const topicId = this.#topicId(group, topicName);
    return typeof topicId === 'string' ? topicId : [group, topicId, queueId, checkpoint, offset];
  }

  #topicId(group: string, topic: string): number | ErrorCode {
    const { context } = this.#parts;
    return popRefusal(context, group) ?? context.state.topics.named(topic)?.id ?? 'TOPIC_NOT_FOUND';
  }
}

function withStack(key: RequestKey | null, { reason, stack }: PopChangeRequest): Asked {
  return reason === undefined || stack === undefined ? { key } : { key, envelope: { actor: '', ids: [], stack } };
}

/**
 * Checks a `popRelease`. The error of a job is later looked up by its queue and offset, so a job may be named only
 * once.
 * @returns null if the request is valid
 */
function releaseFault({ jobs, reasons }: RequestBody<'popRelease'>): string | null {
  if (jobs.length === 0) return 'jobs must not be empty';
  if (jobs.some(({ as, reason }) => as === 'failed' && reason >= reasons.length))
    return `the reason of a failed job must be below ${reasons.length}, the number of reasons`;

  const places = new Set(jobs.map(({ queueId, offset }) => `${queueId} ${offset}`));
  return places.size === jobs.length ? null : 'a job is named twice: send its attempts in separate requests';
}

const tooLongText = (invisibleMs: number, maxMs = MAX_INVISIBLE_MS): string =>
  `invisibleMs can be ${maxMs} at most, not ${invisibleMs}`;

/** Why this replica cannot serve pops of the group now; null if it can. */
export function popRefusal({ leadership }: BrokerContext, group: string): ErrorCode | null {
  const refusal = leadership.refusal();
  if (refusal !== null) return refusal;
  return nameRefusal(() => checkUserGroupName(group))?.code ?? null;
}
