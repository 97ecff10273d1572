import { readU32 } from '../../../base/bytes.ts';
import { type Budget, oneStep, type Task } from '../../../base/task.ts';
import { NEWEST_CODEC } from '../../../protocol/body-codecs.ts';
import type { ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { ERRORS, errorCodeOf } from '../../../protocol/errors.ts';
import {
  droppedOfOffset,
  ReplicationMode,
  type SendPart,
  type SendRequest,
} from '../../../protocol/operations/send.ts';
import { Op } from '../../../protocol/operations.ts';
import { Perm } from '../../../protocol/perm.ts';
import type { BatchLimits } from '../../../protocol/record-batch.ts';
import {
  BatchFlag,
  batchChecksum,
  batchCount,
  batchDelay,
  batchFlags,
  batchHasSequence,
  checkBatch,
  DEFERRED_FLAGS,
} from '../../../protocol/record-batch.ts';
import { type AppliedEntry, EntryType } from '../../../replica/types.ts';
import { batchRefusal } from '../../admin/access/batch-access.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { refusalCode } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { ANY_REQUEST, causeOf } from '../../requests/refusals/causes.ts';
import { sendCause } from '../../requests/refusals/send-cause.ts';
import type { Session } from '../../requests/session.ts';
import { encodeCommand } from '../../state/commands.ts';
import { type GuardedOp, guardedRefusal, guardedSendCause, holdersOf, replacementOf } from '../dedup/service.ts';
import { needsForcedTimer, pendingStepError } from '../delay/clock-wait.ts';
import { dueOf } from '../delay/state/timers.ts';
import { halfRefusal } from '../transactions/state/half-batch.ts';
import { type PendingPart, PendingSends, SendGather, type SendReports } from './pending-sends.ts';
import { RouteCheck } from './route-check.ts';
import { UncommittedSequences } from './uncommitted-sequences.ts';
import { UnversionedSenders } from './unversioned-senders.ts';

const FORCE_TIMER = encodeCommand({ type: 'timerHold' });
const NO_OFFSET = -1;

/** The parts of a send that ../dedup/unique-sends.ts has refused already, by their index in the request. */
export type RefusedParts = ReadonlyMap<number, LedgerError>;
/** Why retention has no room for sends; null if it has. */
interface SpaceRefusals {
  /** The disks are full. */
  all(): ErrorCode | null;
  /** The topic's extended retention has no room for more messages. */
  of(topic: TopicState): LedgerError | null;
}
type BatchListener = (queue: QueueState, index: number, batch: Uint8Array, isGuarded: boolean) => void;

/**
 * Stores what producers send. A send request has *parts*, each a batch for one queue, and each part has its own result.
 *
 *  1. The leader checks a part: permission, quota, route (route-check.ts), room and form. It proposes the batch as it
 *     has arrived, as one entry of the log. The part then waits in pending-sends.ts.
 *  2. Apply checks the producer's sequence, so that a repeated batch is stored once, and gives the messages their
 *     offsets (state/batch-placement.ts).
 *  3. applied() gets that result, and the request is answered when all its parts have one.
 *
 * The replication mode can change when a part is answered: `leader` answers after step 1 if apply is certain to accept
 * the batch, and `all` also waits for the followers that are in sync.
 *
 * Parts are handled in the order of arrival, so that the log has the batches of one connection in the order of its
 * frames.
 */
export class ProduceService implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #limits: BatchLimits;
  #pending: PendingSends;
  readonly #space: SpaceRefusals;
  readonly #onProposed: BatchListener;
  readonly #reports: SendReports;
  readonly #uncommitted: UncommittedSequences;
  readonly #unversioned = new UnversionedSenders();
  readonly #routes: RouteCheck;

  /**
   * @param onProposed called after a batch was proposed that is meant to enter its queue at apply. Pops can then take
   * its messages without waiting for the commit
   */
  constructor(context: BrokerContext, space: SpaceRefusals, onProposed: BatchListener) {
    const { clock, limits, metrics } = context;
    this.#space = space;
    this.#onProposed = onProposed;
    this.#context = context;
    this.#limits = {
      ...limits,
      maxCount: 65_535,
      maxCodec: NEWEST_CODEC,
      knownFlags: BatchFlag.noSequence | DEFERRED_FLAGS,
    };
    this.#pending = new PendingSends(limits.maxPendingSends);
    this.#reports = {
      explain: (error, part) => sendCause(context, errorCodeOf(error), part),
      answered: (arrivedMs, error) => metrics.sendLatencyMs(clock.monotonicMs() - arrivedMs, error),
    };
    this.#uncommitted = new UncommittedSequences(context);
    this.#routes = new RouteCheck(context, (batch) => this.isIntact(batch));
  }

  get #malformed(): string {
    return `a send has 1 to ${this.#context.limits.maxPartsPerSend} parts whose sizes add up to its data, and a replication from 0 to 3`;
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  /** Whether the fields of a batch may be read. */
  isIntact(batch: Uint8Array): boolean {
    return checkBatch(batch, this.#limits) === null;
  }

  /**
   * Names some connected clients whose sends to the topic have no route version: older ones, and those that choose
   * their queues.
   */
  unversionedSenders(topicId: number): string[] {
    return this.#unversioned.of(topicId);
  }

  closed(session: Session): void {
    this.#unversioned.closed(session);
  }

  send(session: Session, requestId: number, request: SendRequest, raw: Uint8Array): void {
    this.#send(session, requestId, request, raw, null);
  }

  /**
   * Each part is a guarded batch, which apply stores only if its condition holds: for example, that its deduplication
   * keys are free.
   * @param refused parts whose condition cannot be checked now
   */
  sendGuarded(
    op: GuardedOp,
    session: Session,
    requestId: number,
    request: SendRequest,
    raw: Uint8Array,
    refused?: RefusedParts,
  ): void {
    if (request.oneWay) {
      session.refuse(requestId, 'BAD_REQUEST', 'a deduplicated send cannot be one-way: set oneWay to 0');
      return;
    }
    this.#send(session, requestId, request, raw, op, refused);
  }

  #send(
    session: Session,
    requestId: number,
    request: SendRequest,
    raw: Uint8Array,
    guarded: GuardedOp | null,
    refused?: RefusedParts,
  ): void {
    const refusal = this.#requestRefusal(request, raw);
    if (refusal !== null) {
      this.#refuse(session, requestId, request, refusal, this.#causeOf(refusal));
      return;
    }

    const denied = this.#context.access.refusalsToSend(session, request.parts);
    // Clients of earlier releases read only the numbers of parts, but the text of a refused request.
    if (denied !== null && denied.parts.size === request.parts.length) {
      this.#refuse(session, requestId, request, 'NO_PERMISSION', denied.reason);
      return;
    }

    const gather = request.oneWay ? null : this.#gather(session, requestId, request.parts, guarded);
    let at = 0;
    for (let part = 0; part < request.parts.length; part++) {
      const { topic, sizeBytes } = request.parts[part] as SendPart;
      const batch = sizeBytes === raw.length ? raw : raw.subarray(at, at + sizeBytes);
      at += sizeBytes;

      if (denied?.parts.has(part) === true) {
        gather?.set(part, ERRORS.NO_PERMISSION.number, NO_OFFSET, 0, denied.parts.get(part));
        this.#recordDropped(session, request, 'NO_PERMISSION', denied.parts.get(part), part);
        continue;
      }

      // The quota is checked first, so that a client above its quota does not cost a pass over its bytes.
      const waitMs = this.#context.quotas.waitMs(session, topic);
      if (waitMs > 0) {
        const cause = this.#context.quotas.rateCause(session, topic);
        this.#context.observations.throttled.add(topic, { topic, cause });
        gather?.set(part, ERRORS.QUOTA_EXCEEDED.number, NO_OFFSET, waitMs, cause);
        this.#recordDropped(session, request, 'QUOTA_EXCEEDED', cause, part);
        continue;
      }

      const fault = refused?.get(part) ?? this.#sendPart(session, request, part, batch, gather, guarded);
      if (fault === null) {
        this.#context.quotas.take(session, topic, batchCount(batch, 0), sizeBytes);
      } else {
        const code = typeof fault === 'string' ? fault : fault.code;
        const cause = typeof fault === 'string' ? undefined : fault.detail;
        this.#recordDropped(session, request, code, cause, part);
        gather?.set(part, ERRORS[code].number, NO_OFFSET, 0, cause);
      }
    }
  }

  #refuse(session: Session, requestId: number, request: SendRequest, code: ErrorCode, cause: string): void {
    this.#recordDropped(session, request, code, cause);
    if (request.oneWay) return;

    session.refuse(requestId, code, cause);
    if (this.#context.leadership.ready) this.#context.metrics.sendLatencyMs(0, ERRORS[code].number);
  }

  /**
   * Counts the refusal of a one-way send. The gateway counts other refusals by their answers, but this send gets none.
   */
  #recordDropped(session: Session, body: SendRequest, code: ErrorCode, cause?: string, part?: number): void {
    if (body.oneWay) this.#context.observations.refusals.refused(session, { op: Op.send, body }, code, cause, part);
  }

  #gather(session: Session, requestId: number, parts: readonly SendPart[], guarded: GuardedOp | null): SendGather {
    const reports = guarded === null ? this.#reports : this.#guardedReports(guarded);
    return new SendGather(session, requestId, parts, this.#context.clock.monotonicMs(), reports);
  }

  #guardedReports(guarded: GuardedOp): SendReports {
    return {
      explain: (error, part) => guardedSendCause(this.#context, errorCodeOf(error), part, guarded),
      answered: this.#reports.answered,
    };
  }

  #causeOf(refusal: ErrorCode): string {
    if (refusal === 'BAD_REQUEST') return this.#malformed;
    // Only full disks refuse a whole request with BUSY.
    return causeOf(this.#context, refusal === 'BUSY' ? 'DISK_FULL' : refusal, ANY_REQUEST);
  }

  #requestRefusal(request: SendRequest, raw: Uint8Array): ErrorCode | null {
    const refusal = this.#context.leadership.refusal() ?? this.#space.all();
    if (refusal !== null) return refusal;

    const { parts, replication } = request;
    if (parts.length === 0 || parts.length > this.#context.limits.maxPartsPerSend) return 'BAD_REQUEST';
    const isKnownMode = replication >= ReplicationMode.topicMinimum && replication <= ReplicationMode.all;
    if (!isKnownMode) return 'BAD_REQUEST';

    let total = 0;
    for (const part of parts) total += part.sizeBytes;
    return total === raw.length ? null : 'BAD_REQUEST';
  }

  /**
   * @returns the error if the part was not proposed; null: its result comes later, or is already set (replication mode
   * `leader`)
   */
  #sendPart(
    session: Session,
    request: SendRequest,
    part: number,
    batch: Uint8Array,
    gather: SendGather | null,
    guarded: GuardedOp | null,
  ): ErrorCode | LedgerError | null {
    const { state, replica, metrics } = this.#context;
    const isGuarded = guarded !== null;
    const sent = request.parts[part] as SendPart;
    const { topic: topicName, queueId } = sent;

    const topic = state.topics.named(topicName);
    if (topic === undefined) return 'TOPIC_NOT_FOUND';
    if ((topic.perm & Perm.write) === 0) return 'NO_PERMISSION';

    if (sent.routeVersion === undefined) this.#unversioned.add(session, topic.id);
    const isAdmittedRetry =
      guarded === 'sendRetries' && sent.routeVersion === undefined && this.#routes.admitsRetry(batch);
    const misrouted = isAdmittedRetry ? null : this.#routes.refusal(topic, sent, batch);
    if (misrouted !== null) return misrouted;
    const queue = topic.queues[queueId];
    if (queue === undefined) return 'QUEUE_NOT_FOUND';
    const noRoom = this.#space.of(topic);
    if (noRoom !== null) return noRoom;

    if (gather !== null && this.#pending.isFullFor(gather.session)) return 'BUSY';
    const batchFault = checkBatch(batch, this.#limits);
    if (batchFault !== null) return batchFault;
    const denial = batchRefusal(this.#context.access, session, 'send', topicName, batch);
    if (denial !== null) return denial;
    const isDeferred = (batchFlags(batch, 0) & DEFERRED_FLAGS) !== 0;
    const stepError = isDeferred || isGuarded ? pendingStepError(this.#context) : null;
    if (stepError !== null) return stepError;
    const guardFault =
      isGuarded && gather !== null ? guardedRefusal(this.#context, gather.session, guarded, batch) : null;
    if (guardFault !== null) return guardFault;
    const refusal = isDeferred ? this.#deferralRefusal(batch) : null;
    if (refusal !== null) return refusal;

    const commandRefusal = this.#proposeBefore(batch, guarded);
    if (commandRefusal !== null) return commandRefusal;
    const sequenced = batchHasSequence(batch, 0);
    const type = isGuarded ? EntryType.guarded : EntryType.batch;
    const index = replica.propose(type, topic.id, queueId, batchChecksum(batch, 0), batch);
    if (typeof index === 'string') return refusalCode(index);

    this.#routes.proposed(index);
    // Apply may refuse a guarded, delayed or half batch whose sequence is right.
    const placed = !isGuarded && !isDeferred;
    if (sequenced) this.#uncommitted.proposed(queue, batch, index, placed);
    metrics.messagesIn(topic.name, batchCount(batch, 0), batch.length);
    if (!isDeferred) this.#onProposed(queue, index, batch, isGuarded);
    if (gather === null) return null;

    const mode = Math.max(request.replication, topic.replication, ReplicationMode.leader);
    // A batch whose sequence apply may reject must wait for apply, or a rejected batch would be acknowledged.
    const isCertain = mode === ReplicationMode.leader && sequenced && placed && this.#uncommitted.isLastNext();
    if (isCertain && replica.quorumIsFresh()) gather.set(part, 0, NO_OFFSET, replica.logTimeMs());
    else this.#pending.push({ index, gather, part, mode });
    return null;
  }

  /** Rejects a delayed or half batch that apply would reject, before it is in the log. */
  #deferralRefusal(batch: Uint8Array): ErrorCode | null {
    const flag = batchFlags(batch, 0) & DEFERRED_FLAGS;
    const { state, replica } = this.#context;

    const { limits } = state.timers;
    const logTimeMs = replica.logTimeMs();
    if (flag === BatchFlag.half) return halfRefusal(batch, limits, logTimeMs);
    const dueMs = dueOf(flag, batchDelay(batch, 0), logTimeMs);
    return limits.allows(dueMs, logTimeMs, 'send') ? null : 'BAD_DELAY';
  }

  /**
   * Proposes the commands that say how a batch is applied: `jobsReplace` if its jobs replace others, and `timerHold` if
   * it must wait until the clocks have reached its time. `timerHold` must be the last entry before the batch.
   * @returns why a command was refused; null if none was
   */
  #proposeBefore(batch: Uint8Array, guarded: GuardedOp | null): ErrorCode | null {
    if (guarded === 'sendReplacing') {
      const refusal = this.#proposeCommand(encodeCommand(replacementOf(batch)));
      if (refusal !== null) return refusal;
    }
    return needsForcedTimer(this.#context, batch) ? this.#proposeCommand(FORCE_TIMER) : null;
  }

  #proposeCommand(command: Uint8Array): ErrorCode | null {
    const index = this.#context.replica.propose(EntryType.command, 0, 0, readU32(command, 0), command);
    return typeof index === 'string' ? refusalCode(index) : null;
  }

  /** Called at apply, in log order. */
  applied({ index, topicId, queueId, body }: AppliedEntry, error: number, baseOffset: number, logTimeMs: number): void {
    this.#uncommitted.applied(topicId, queueId, index);
    if (this.#pending.first?.index !== index) return;
    const pending = this.#pending.shift();
    const { gather, part, mode } = pending;

    const dropped = error === 0 ? droppedOfOffset(baseOffset) : 0;
    const holders = dropped === 0 ? undefined : holdersOf(this.#context, topicId, body, dropped);
    // A half message is acknowledged with the number of its transaction.
    const isHalf = (batchFlags(body, 0) & BatchFlag.half) !== 0;
    const offset = isHalf ? baseOffset : this.#context.state.shift.shifted(baseOffset);

    if (mode !== ReplicationMode.all || error !== 0) gather.set(part, error, offset, logTimeMs, holders);
    else this.#answerWhenInSync(pending, offset, logTimeMs, holders);
  }

  #answerWhenInSync({ index, gather, part }: PendingPart, offset: number, logTimeMs: number, holders?: string): void {
    this.#context.replica.whenAllInSync(index, (ok) => {
      if (ok) gather.set(part, 0, offset, logTimeMs, holders);
      else this.#failInSync(() => gather.set(part, ERRORS.OUTCOME_UNKNOWN.number, NO_OFFSET, logTimeMs));
    });
  }

  /**
   * Spreads the answers over several turns. A step-down, or a follower that falls silent, ends the wait of all sends
   * with replication mode `all` at once.
   */
  #failInSync(answer: () => void): void {
    this.#context.scheduler.spawn(oneStep(answer), { priority: 'apply', key: this });
  }

  /**
   * This replica no longer leads. The next leader may still commit the proposed batches, so the client gets
   * OUTCOME_UNKNOWN and retries with the same sequence. NOT_LEADER would promise that they were not stored.
   *
   * Refusals of later sends may overtake these answers, as BUSY always can. A client keeps an unanswered batch in its
   * place, with its sequence, whatever happens to the batches behind it.
   */
  leadershipLost(): void {
    const unanswered = this.#pending;
    // Other entries may get the indexes of these parts before all are answered.
    this.#pending = new PendingSends(this.#context.limits.maxPendingSends);
    const { scheduler } = this.#context;
    scheduler.spawn(answerUnknown(unanswered, scheduler), { priority: 'apply' });

    this.#uncommitted.clear();
    this.#routes.clear();
  }
}

function* answerUnknown(pending: PendingSends, budget: Budget): Task {
  while (pending.size > 0) {
    const { gather, part } = pending.shift();
    gather.set(part, ERRORS.OUTCOME_UNKNOWN.number, NO_OFFSET, 0);
    if (budget.shouldYield()) yield;
  }
}
