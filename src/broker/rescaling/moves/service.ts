import { counted } from '../../../base/counted.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { parseMessageId } from '../../../protocol/message-id.ts';
import { topicNotFound } from '../../../protocol/names.ts';
import { MAX_MOVED_KEYS, MAX_PARCEL_JOBS, type PackRequest } from '../../../protocol/operations/moves.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import { checkBatch, DEFAULT_BATCH_LIMITS } from '../../../protocol/record-batch.ts';
import { batchRefusal } from '../../admin/access/batch-access.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import { type BrokerContext, refusalCode } from '../../context.ts';
import { checkReady, type ReadyAnswer, withBytes } from '../../requests/answers.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { ANY_REQUEST, refusalError } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import { DIGEST_WORDS } from '../../sending/dedup/state/digest.ts';
import { msgIdOf } from '../../sending/dedup/state/indexed-keys.ts';
import { deliverAtOf, needsHold } from '../../sending/delay/clock-wait.ts';
import { pendingTimers } from '../../sending/delay/pending-timers.ts';
import { WaitingReferences } from '../../sending/delay/waiting-references.ts';
import { proposeGuarded } from '../../sending/produce/state/guards.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { KeyQueues, placingKeyOf } from './key-queues.ts';
import { Packer } from './packer.ts';
import { countUnfinished, isClosedIn } from './remains.ts';
import { isMovedJob } from './state/moved-batch.ts';
import { Walks } from './walks.ts';

/** A count of waiting messages stops after this time, once it has found any. */
const MAX_COUNT_MS = 1_000;
const MAX_NAMED_TOPICS = 16;
/** The jobs of a parcel get their log times within this time. */
const STORE_MS = 1_000;
/** Time for the last parcel of a release, and for the end of the hold. A level stands still for no longer. */
const SETTLE_MS = 2_000;

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly reader: Reader;
  refusesSends(): boolean;
}

type Walked = Omit<ResponseBody<'moveJobsOut'>, 'parcel'>;

/**
 * # The move of a job queue
 *
 * A command moves delayed jobs and keys from a broker group whose queues are closed to the open one. This service
 * answers it at both ends; docs/internals/decisions/0045 has the steps. The new group's leader (`former-homes.ts`) asks
 * for the jobs that stay behind (`remains.ts`).
 *
 * The same parcels bring delayed messages to their keys' queues after any other change of a topic, also within one
 * broker group. `key-move-service.ts` holds those messages back meanwhile.
 */
export class MoveService {
  readonly #parts: Parts;
  readonly #waiting: WaitingReferences;
  readonly #walks: Walks;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#waiting = new WaitingReferences(parts.context, parts.reader);
    this.#walks = new Walks(parts.context);
  }

  status(request: RequestBody<'moveStatus'>): ResponseBody<'moveStatus'> {
    const { state } = this.#parts.context;
    const topic = this.#topicOf(request);
    const workers = state.workerGroups.of(topic);

    return {
      workers: workers.map((group) => ({ group, isMarked: state.notes.isMarked(group, topic.id) })),
      unfinished: countUnfinished(state, topic),
      lastParcel: state.moves.lastArrival(topic.id),
      hasParcel: state.moves.parcels.has(topic.id),
      takesLongDelays: state.timers.limits.takesAnyMoved(MAX_PARCEL_JOBS, state.logTimeMs),
    };
  }

  async expect(request: RequestBody<'moveExpect'>): Promise<void> {
    const { commands, context } = this.#parts;
    const { id: topicId, placement } = this.#topicOf(request);

    const others = placement.map(({ brokerName }) => brokerName).filter((name) => name !== context.state.brokerName);
    const brokerNames = others.filter((name) => request.from === undefined || name === request.from);

    await commands.commit({ type: 'formerHomesAdd', topicId, brokerNames, isLenient: false });
  }

  async jobsOut(request: RequestBody<'moveJobsOut'>): Promise<ReadyAnswer<'moveJobsOut'>> {
    const { commands, context } = this.#parts;
    const { parcels } = context.state.moves;
    const { stored, pack } = request;
    const topic = this.#topicOf(request);
    if (parcels.get(topic.id)?.number === stored) {
      await commands.commit({ type: 'parcelConfirm', topicId: topic.id, number: stored });
    }

    let walked: Walked = { left: 0 };
    if (pack !== undefined) {
      walked = parcels.has(topic.id) ? { left: 0, next: pack.cursor } : await this.#pack(topic, pack);
    }

    const parcel = parcels.get(topic.id);
    if (parcel === undefined) return walked;

    const jobs = parcel.jobs.map(([, queueId, batch]) => ({ queueId, sizeBytes: batch.length }));
    const batches = Buffer.concat(parcel.jobs.map(([, , batch]) => batch));
    const body = { ...walked, parcel: { number: parcel.number, to: parcel.to, jobs } };
    return withBytes<ResponseBody<'moveJobsOut'>>(body, batches);
  }

  async #pack(topic: TopicState, request: PackRequest): Promise<Walked> {
    const { commands, context } = this.#parts;
    const { to, above, purpose } = request;
    if (purpose !== 'keys') this.#checkIs('closed', topic);

    const hold = context.state.keyMoves.holds.get(topic.id);
    if (hold !== undefined) hold.walkedMs = context.replica.logTimeMs();
    else if (to === context.state.brokerName) return { left: 0 };

    const asOf = context.state.appliedIndex;
    const packer = new Packer(context, this.#waiting, topic, request);
    const walk = this.#walks.resume(topic.id, request);
    let hasMore = await packer.fill(walk);

    // Under steady traffic, a level would always have postponed a further successor before the hold can end.
    const released = packer.isRelease ? hold : undefined;
    if (released !== undefined && !hasMore) released.pausedUntilMs = context.replica.logTimeMs() + SETTLE_MS;

    const { jobs, references } = packer;
    if (jobs.length > 0) {
      this.#checkSpace();
      await commands.commit({ type: 'parcelPack', topicId: topic.id, to, above, jobs }, references);

      // A timer that apply has left out may have been postponed, or moved within the log.
      hasMore ||= context.state.moves.parcels.get(topic.id)?.jobs.length !== jobs.length;
    }

    if (released !== undefined) {
      hasMore ||= released.postponedIndex > asOf;
      if (!hasMore) released.releasedIndex = asOf;
    }
    return hasMore ? { left: 0, next: this.#walks.pause(topic.id, request, walk) } : { left: walk.left };
  }

  /** @param raw valid only until the first wait */
  async jobsIn(session: Session, request: RequestBody<'moveJobsIn'>, raw: Uint8Array): Promise<void> {
    const { commands, context } = this.#parts;
    const { from, number } = request;

    checkReady(context);
    const topic = this.#topicOf(request);
    const jobs = jobsOf(request, new Uint8Array(raw));
    if (!topic.placement.some(({ brokerName }) => brokerName === from)) {
      throw new LedgerError('TOPIC_CONFLICT', `${topic.name} has no queues in broker group ${from}`);
    }
    if (jobs.length === 0) return this.#checkTakesParcel(topic);
    for (const { batch } of jobs) {
      const denial = batchRefusal(context.access, session, 'moveJobsIn', topic.name, batch);
      if (denial !== null) throw denial;
    }

    const announcement = { type: 'parcelAnnounce', topicId: topic.id, from, number } as const;
    await commands.commit({ ...announcement, ids: jobs.map(({ msgId }) => msgId) });
    checkReady(context);

    const awaited = context.state.moves.awaited(topic.id, from, number);
    this.#store(
      topic,
      jobs.filter(({ msgId }) => awaited.has(msgId)),
    );

    // A second announcement changes nothing, and is applied after the batches.
    await commands.commit({ ...announcement, ids: [] });
    const { size } = context.state.moves.awaited(topic.id, from, number);
    if (size === 0) return;

    const causes = `it has no room for their keys (\`ledgermq topic describe ${topic.name}\`), or its clocks are behind those of ${from}`;
    throw new LedgerError(
      'TOO_MANY',
      `broker group ${context.state.brokerName} has refused ${counted(size, 'delayed job')}: ${causes}`,
    );
  }

  /**
   * A job joins the later ones of its key. Other jobs keep the number of their queue, which may be their priority. If
   * another change has overtaken the parcel, the key may be in a third broker group: its job then waits under a hold.
   * So it does in a sealed topic, whose next record may already be in the log before the job.
   */
  #store(topic: TopicState, jobs: readonly ArrivingJob[]): void {
    const { context } = this.#parts;
    const { brokerName, seals } = context.state;
    const queues = new KeyQueues(context.state, topic);
    const isSealed = seals.sealing.has(topic.id);
    const soonMs = context.replica.logTimeMs() + STORE_MS;

    for (const { batch, queueId: formerId } of jobs) {
      const ownId = formerId % topic.queues.length;
      const key = placingKeyOf(batch, 0);
      const queue = (key && queues.otherQueue(key, ownId)) ?? { brokerName, queueId: ownId };
      const mayBeMisplaced = isSealed || queue.brokerName !== brokerName;
      // Without a timer, it would enter its queue before an earlier job of its key whose timer has just become due.
      const mayOvertake = key !== undefined && 'orderingKeyHash' in key && deliverAtOf(batch) <= soonMs;

      // The first hold keeps the job from being delivered. The second outdates a walk that has ended before the job.
      if (mayBeMisplaced) this.#propose({ type: 'keyMoveHold', topicId: topic.id });
      if (mayBeMisplaced || mayOvertake || needsHold(context, batch)) this.#propose({ type: 'timerHold' });
      const index = proposeGuarded(context.replica, topic.id, queue.queueId % topic.queues.length, batch);
      if (typeof index === 'string') throw refusalError(context, refusalCode(index), ANY_REQUEST);
      if (mayBeMisplaced) this.#propose({ type: 'keyMoveHold', topicId: topic.id });
    }
  }

  #propose(command: PlainCommand): void {
    const index = this.#parts.commands.propose(command, () => undefined);
    if (index === null) throw refusalError(this.#parts.context, 'BUSY', ANY_REQUEST);
  }

  /**
   * Runs before each parcel is packed. Once it is packed, its jobs have no timers, so none of these conditions is a
   * reason to refuse them.
   */
  #checkTakesParcel(topic: TopicState): void {
    const { brokerName, jobKeys } = this.#parts.context.state;
    this.#checkIs('open', topic);
    this.#checkSpace();
    if (jobKeys.isFullFor(topic.id)) {
      throw new LedgerError(
        'TOO_MANY',
        `broker group ${brokerName} has no room for further jobs of ${topic.name} with a dedupKey`,
      );
    }
  }

  async keysOut(request: RequestBody<'moveKeysOut'>): Promise<ResponseBody<'moveKeysOut'>> {
    const { commands, context } = this.#parts;
    const topic = this.#topicOf(request);
    this.#checkIs('closed', topic);

    const keys = request.stored.map(({ digest, msgId }) => [topic.id, digest, msgId] as const);
    if (keys.length > 0) await commands.commit({ type: 'dedupRelease', keys });

    return { keys: context.state.dedupKeys.some(topic.id, MAX_MOVED_KEYS, context.replica.logTimeMs()) };
  }

  async keysIn(request: RequestBody<'moveKeysIn'>): Promise<void> {
    const topic = this.#topicOf(request);
    this.#checkIs('open', topic);

    const keys = request.keys.map(({ digest, msgId, untilMs }) => {
      parseMessageId(msgId);
      if (digest.length !== DIGEST_WORDS) {
        throw new LedgerError('BAD_REQUEST', `the digest of a key has ${DIGEST_WORDS} numbers`);
      }
      return [digest, msgId, untilMs] as const;
    });

    await this.#parts.commands.commit({ type: 'dedupAdopt', topicId: topic.id, keys });
  }

  /**
   * Counts the delayed messages and retries that would be lost with this broker group. A result above 0 may be too low.
   */
  async countWaiting(
    session: Session,
  ): Promise<Pick<ResponseBody<'delayList'>, 'waiting' | 'waitingIn' | 'ofDeletedTopics'>> {
    const { context } = this.#parts;
    const { access, clock, state } = context;
    const endMs = clock.monotonicMs() + MAX_COUNT_MS;

    const named = new Map<string, { topic: string; origin: string }>();
    let waiting = 0;
    let ofDeletedTopics = 0;
    let isComplete = true;
    for await (const timers of pendingTimers(context, this.#waiting)) {
      for (const { reference, messages } of timers) {
        const topic = state.topics.withId(reference.topicId)?.name;
        if (topic === undefined) ofDeletedTopics += messages;
        if (topic === undefined || messages === 0) continue;

        waiting += messages;
        const origin = state.topics.withId(reference.originTopicId)?.name ?? topic;
        if (named.size < MAX_NAMED_TOPICS) named.set(`${topic} ${origin}`, { topic, origin });
      }
      isComplete = waiting === 0 || clock.monotonicMs() <= endMs;
      if (!isComplete) break;
    }
    for (const { jobs } of state.moves.parcels.values()) waiting += jobs.length;

    const waitingIn = [...named.values()].filter(
      ({ topic, origin }) => access.seesTopic(session, topic) && access.seesTopic(session, origin),
    );
    return { waiting, waitingIn, ...(isComplete && { ofDeletedTopics }) };
  }

  #topicOf({ topic: name }: { readonly topic: string }): TopicState {
    const topic = this.#parts.context.state.topics.named(name);
    if (topic === undefined) throw topicNotFound(name);
    return topic;
  }

  #checkIs(expected: 'open' | 'closed', topic: TopicState): void {
    const { brokerName } = this.#parts.context.state;
    const found = isClosedIn(topic, brokerName) ? 'closed' : 'open';
    if (found === expected) return;

    throw new LedgerError(
      'TOPIC_CONFLICT',
      `${topic.name} is ${found} in broker group ${brokerName}: another command has changed it`,
    );
  }

  #checkSpace(): void {
    if (this.#parts.refusesSends()) throw refusalError(this.#parts.context, 'DISK_FULL', ANY_REQUEST);
  }
}

interface ArrivingJob {
  readonly msgId: string;
  /** In the former broker group. */
  readonly queueId: number;
  readonly batch: Uint8Array;
}

/** @throws LedgerError CORRUPT_BATCH */
function jobsOf({ jobs }: RequestBody<'moveJobsIn'>, raw: Uint8Array): ArrivingJob[] {
  let at = 0;
  return jobs.map(({ queueId, sizeBytes }) => {
    const batch = raw.subarray(at, at + sizeBytes);
    at += sizeBytes;

    if (checkBatch(batch, DEFAULT_BATCH_LIMITS) !== null || !isMovedJob(batch)) {
      throw new LedgerError('CORRUPT_BATCH', 'a parcel must have the batches that moveJobsOut has returned');
    }
    return { msgId: msgIdOf(batch, 0), queueId, batch };
  });
}
