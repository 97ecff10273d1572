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
import { deliverAtOf, needsForcedTimer } from '../../sending/delay/clock-wait.ts';
import { pendingTimers } from '../../sending/delay/pending-timers.ts';
import { WaitingReferences } from '../../sending/delay/waiting-references.ts';
import { proposeGuarded } from '../../sending/produce/state/guards.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { Reader } from '../../streams/pull/reader.ts';
import { KeyQueues, placingKeyOf } from './key-queues.ts';
import { ParcelLoader } from './parcel-loader.ts';
import { countUnfinished, isClosedIn } from './remains.ts';
import { isMovedJob } from './state/moved-batch.ts';
import { Walks } from './walks.ts';

/** A count of waiting messages stops after this time, once it has found any. */
const MAX_COUNT_MS = 1_000;
const MAX_NAMED_TOPICS = 16;
/** The jobs of a parcel get their log times within this time. */
const STORE_MS = 1_000;
/**
 * When a walk has taken the last successor (`held-timers.ts`), the command needs a moment to store that parcel and to
 * end the hold. For this long, a delay level stops at a further successor instead of postponing it.
 */
const SETTLE_MS = 2_000;

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly reader: Reader;
  refusesSends(): boolean;
}

/** How far a walk has come: the cursor for its next request, or at its end the number of jobs that could not leave. */
type Walked = Omit<ResponseBody<'moveJobsOut'>, 'parcel'>;

/**
 * # The move of a job queue
 *
 * When a job queue moves to another broker group, its due jobs are finished where they are. Its delayed jobs and its
 * deduplication keys must follow. Brokers have no login at each other, so a *command* such as `topic move` carries
 * them, and this service answers it at both ends. docs/internals/decisions/0045 has the reasons, and the result of a
 * failure after each step.
 *
 * ## One delayed job and one key
 *
 * At 12:00, the job queue `mail` moves from broker group A to B. In A, job J has the ordering key `user-7` and is due
 * at 13:00. Job K waits at offset 40, and keeps the deduplication key `user-9` until it has finished.
 *
 *  1. Prepare. The command (`client/admin/topics/queue-moves.ts`) gives B closed queues of `mail`, and sends
 *     `moveExpect`. B records A as a *former home* of the topic (`state/moves.ts`).
 *  2. Switch. The command *arms* the topic (`key-move-service.ts`), seals it (`../seals/service.ts`), and writes the
 *     record that closes A and opens B. In an armed topic, that record starts a *hold* (`state/key-moves.ts`). If J
 *     became due now, A would postpone it (`held-timers.ts`), because it would run beside the newer jobs of `user-7` in
 *     B.
 *  3. Load. The command sends `moveJobsOut` to A. Its leader *walks* over its timers, sorts them by due time
 *     (`walks.ts`), and reads their jobs (`parcel-loader.ts`). The entry `parcelPack` ends J's timer, and keeps J in
 *     A's state as *parcel* 1. The answer has that parcel.
 *  4. Store. The command sends the parcel to B, with `moveJobsIn`. B logs `parcelAnnounce` with J's id, and then J as a
 *     batch that is due at 13:00 (`state/moved-batch.ts`). Apply stores a moved job only while its id is announced and
 *     not stored yet.
 *  5. Confirm. The next `moveJobsOut` names parcel 1 as stored, and A forgets it. Had the command died before, a
 *     repetition would get parcel 1 again, and B would not store J twice. When no timer is left, `moveSettle` ends A's
 *     hold.
 *  6. Ask. At 12:05, a producer sends B a job with the deduplication key `user-9`. B's leader first asks A's leader
 *     (`former-homes.ts`, `holder-questions.ts`), which names K. B logs that answer before the batch, so apply drops
 *     the job as a duplicate. B stops asking when A has no keys and no unfinished jobs left (`remains.ts`).
 *
 * ## Other changes of a topic
 *
 * Any change that gives keys other queues uses steps 2 to 5 for its delayed messages, also within one broker group.
 * Keys that only have a window are copied by `moveKeysOut` and `moveKeysIn` when a job queue moves.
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

  /** Answers `moveExpect` (step 1): records the topic's other broker groups, or only `from`, as former homes. */
  async expect(request: RequestBody<'moveExpect'>): Promise<void> {
    const { commands, context } = this.#parts;
    const { id: topicId, placement } = this.#topicOf(request);

    const others = placement.map(({ brokerName }) => brokerName).filter((name) => name !== context.state.brokerName);
    const brokerNames = others.filter((name) => request.from === undefined || name === request.from);

    await commands.commit({ type: 'formerHomesAdd', topicId, brokerNames, isLenient: false });
  }

  /**
   * Answers `moveJobsOut` (steps 3 and 5): forgets the parcel that the receiver has stored, and returns the next one.
   * An unconfirmed parcel is returned again.
   */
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
      walked = parcels.has(topic.id) ? { left: 0, next: pack.cursor } : await this.#loadParcel(topic, pack);
    }

    const parcel = parcels.get(topic.id);
    if (parcel === undefined) return walked;

    const jobs = parcel.jobs.map(([, queueId, batch]) => ({ queueId, sizeBytes: batch.length }));
    const batches = Buffer.concat(parcel.jobs.map(([, , batch]) => batch));
    const body = { ...walked, parcel: { number: parcel.number, to: parcel.to, jobs } };
    return withBytes<ResponseBody<'moveJobsOut'>>(body, batches);
  }

  async #loadParcel(topic: TopicState, request: PackRequest): Promise<Walked> {
    const { commands, context } = this.#parts;
    const { to, above, purpose } = request;
    if (purpose !== 'keys') this.#checkIs('closed', topic);

    const hold = context.state.keyMoves.holds.get(topic.id);
    if (hold !== undefined) hold.walkedMs = context.replica.logTimeMs();
    else if (to === context.state.brokerName) return { left: 0 };

    const asOf = context.state.appliedIndex;
    const loader = new ParcelLoader(context, this.#waiting, topic, request);
    const walk = this.#walks.resume(topic.id, request);
    let hasMore = await loader.fill(walk);

    // Each postponed successor keeps the hold from ending, and under steady traffic there would always be a new one. So
    // the delay levels pause for a moment.
    const released = loader.isRelease ? hold : undefined;
    if (released !== undefined && !hasMore) released.pausedUntilMs = context.replica.logTimeMs() + SETTLE_MS;

    const { jobs, references } = loader;
    if (jobs.length > 0) {
      this.#checkSpace();
      await commands.commit({ type: 'parcelPack', topicId: topic.id, to, above, jobs }, references);

      // Apply leaves a job out if its timer was postponed or relocated since the scan. The job then waits at a newer
      // timer, so the walk must go on.
      hasMore ||= context.state.moves.parcels.get(topic.id)?.jobs.length !== jobs.length;
    }

    if (released !== undefined) {
      hasMore ||= released.postponedIndex > asOf;
      if (!hasMore) released.releasedIndex = asOf;
    }
    return hasMore ? { left: 0, next: this.#walks.pause(topic.id, request, walk) } : { left: walk.left };
  }

  /**
   * Answers `moveJobsIn` (step 4): stores each job of a parcel once. A request without jobs only asks whether this
   * broker group would take a parcel.
   * @param raw the batches of the jobs; valid only until the first wait
   */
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

    // This second announcement changes nothing. It is applied after the batches, so its commit tells that they are
    // applied, too.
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
   * Proposes the jobs of a parcel. A job with an ordering key goes to the present queue of that key. Other jobs keep
   * the number of their queue, which may be their priority.
   *
   * If the topic has changed again since the parcel was loaded, the key may belong to a third broker group. The job is
   * then stored under a hold, so that it waits for a further parcel. The same applies while the topic is sealed,
   * because its next record may enter the log before the job.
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
      // An overdue job normally enters its queue at once. It would then overtake an earlier job of its key whose timer
      // has just become due, so it must get a timer, too.
      const mayOvertake = key !== undefined && 'orderingKeyHash' in key && deliverAtOf(batch) <= soonMs;

      // The hold before the job keeps it from being delivered. The second command renews the hold, so that a walk which
      // ended before the job was stored cannot end it.
      if (mayBeMisplaced) this.#propose({ type: 'keyMoveHold', topicId: topic.id });
      if (mayBeMisplaced || mayOvertake || needsForcedTimer(context, batch)) this.#propose({ type: 'timerHold' });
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
   * The command asks the receiver this before it has the next parcel loaded. The jobs of a loaded parcel have no timer
   * anywhere, so the receiver must take them even if one of these conditions has failed since.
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

  /**
   * Answers `moveKeysOut`: frees the keys with a window that the new broker group has adopted, and returns further
   * ones. So each key is always in at least one of the two groups.
   */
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
