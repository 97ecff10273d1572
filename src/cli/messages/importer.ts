import { newestRecord } from '../../client/admin/topics/topic-plan.ts';
import { isRetried } from '../../client/client-core.ts';
import { configuredQueues } from '../../client/producing/selector.ts';
import { type ErrorCode, errorCodeOf, LedgerError } from '../../protocol/errors.ts';
import { checkSendTopicName } from '../../protocol/names.ts';
import { ReplicationMode } from '../../protocol/operations/send.ts';
import { Op } from '../../protocol/operations.ts';
import { prioritiesField } from '../../protocol/priorities.ts';
import type { Cursor } from '../../reader/stored-batches.ts';
import type { AdminSession } from '../connection/admin-session.ts';
import type { ImportedMessage, Placed } from './message-line.ts';
import { isAfter } from './progress-file.ts';
import { type ImportPlan, QueueChoice, Round, type RoundBatch } from './rounds.ts';

/** An import gives up when a broker group has stored nothing for so long. */
const STALL_MS = 60_000;
const RETRY_MS = 100;
/** An earlier run has stored the batch. FENCED: it has begun a later round, which it does only once this is stored. */
const STORED_BEFORE: ReadonlySet<ErrorCode> = new Set(['DUPLICATE_FORGOTTEN', 'FENCED']);

/** How far an import is: all input up to `cursor` is stored. */
export interface Imported {
  readonly plan: ImportPlan;
  readonly rounds: number;
  readonly cursor: Cursor;
  readonly messages: number;
  /** Messages in each of the plan's queues. */
  readonly byQueue: readonly number[];
  /** When the last of the rounds was stored, ms since 1970. Missing before the first, and in a file of 0.7.0. */
  readonly storedMs?: number;
}

/**
 * @param keepsQueues messages go to their old queues even if their priority does not fit, as happens with messages that
 * a producer before 0.2.0 has stored
 * @throws LedgerError if the topic does not exist or takes no messages
 */
export async function planImport(
  session: AdminSession,
  topic: string,
  hasNewIds: boolean,
  keepsQueues = false,
): Promise<Imported> {
  checkSendTopicName(topic);
  const record = newestRecord(topic, await session.topics().describe([topic]));
  const queues = configuredQueues(record);
  if (queues.length === 0) throw new LedgerError('QUEUES_CLOSED', `${topic} has no queue that takes messages`);

  const { random, clock } = session.core.io;
  const idHigh = Buffer.alloc(8);
  random.fill(idHigh);
  const producerId = 1 + random.u32() + (random.u32() % 2 ** 20) * 2 ** 32;

  const plan = {
    topic,
    incarnation: record.topicId,
    queues,
    producerId,
    idHigh: idHigh.toString('hex'),
    hasNewIds,
    startedMs: Math.floor(clock.wallMs()),
  };
  return {
    plan: { ...plan, ...prioritiesField(keepsQueues ? 0 : record.priorities) },
    rounds: 0,
    cursor: [],
    messages: 0,
    byQueue: queues.map(() => 0),
  };
}

/**
 * Stores messages with their ids and born times, which a Producer would replace. It reads the next round while one is
 * being stored. If the input fails, the round that was not complete is not sent: a continued run would fill it
 * differently.
 * @param from a plan, or any progress that `onStored` has got. Within a day, brokers drop what was stored after it
 */
export async function importMessages(
  session: AdminSession,
  from: Imported,
  input: AsyncIterable<Placed<ImportedMessage>>,
  onStored: (progress: Imported) => Promise<void>,
): Promise<Imported> {
  const { plan } = from;
  const choice = new QueueChoice(plan.queues, plan.priorities);
  let progress = from;
  let storing: Promise<void> = Promise.resolve();

  const store = async (round: Round, cursor: Cursor): Promise<void> => {
    const byGroup = Map.groupBy(round.encode(), ({ queue }) => queue.brokerName);
    await storing;

    const sends = [...byGroup].map(([brokerName, batches]) => sendAll(session, brokerName, batches));
    storing = Promise.all(sends).then(() => {
      const byQueue = plan.queues.map((queue, at) => (progress.byQueue[at] as number) + round.messagesIn(queue));
      const messages = progress.messages + round.messages;
      progress = { plan, rounds: round.number, cursor, messages, byQueue, storedMs: session.core.io.clock.wallMs() };
      return onStored(progress);
    });
    // A failure is thrown by the next call, or at the end of the import.
    storing.catch(() => undefined);
  };

  let round = new Round(from.rounds + 1, plan, choice);
  let last = from.cursor;
  try {
    for await (const { value, cursor } of input) {
      if (!isAfter(cursor, from.cursor)) continue;

      const isAdded = round.add(value);
      if (!isAdded) {
        await store(round, last);
        round = new Round(round.number + 1, plan, choice);
        round.add(value);
      }
      last = cursor;
    }
    if (round.messages > 0) await store(round, last);
  } finally {
    await storing;
  }
  return progress;
}

/** A refused batch makes brokers refuse the later ones of its queue, so repeating all refused ones keeps the order. */
async function sendAll(session: AdminSession, brokerName: string, batches: readonly RoundBatch[]): Promise<void> {
  const { core } = session;
  let left = batches;
  let deadlineMs = core.io.clock.monotonicMs() + STALL_MS;

  for (;;) {
    const parts = left.map(({ queue: { topic, queueId }, bytes }) => ({ topic, queueId, sizeBytes: bytes.length }));
    const request = { oneWay: false, replication: ReplicationMode.quorum, parts };
    const sent = Buffer.concat(left.map(({ bytes }) => bytes));
    const { results } = (await core.askLeader(brokerName, Op.send, request, STALL_MS, { sent })).body;

    const isRefused = results.map(({ error }) => error !== 0 && !STORED_BEFORE.has(errorCodeOf(error)));
    const first = results[isRefused.indexOf(true)];
    if (first === undefined) return;

    const failure = new LedgerError(errorCodeOf(first.error), first.cause);
    const isLimited = failure.code === 'QUOTA_EXCEEDED';
    const hasStoredSome = isRefused.includes(false);
    if (isLimited || hasStoredSome) deadlineMs = core.io.clock.monotonicMs() + STALL_MS;
    const mayRetry = isLimited || isRetried(failure);
    if (!mayRetry || core.io.clock.monotonicMs() > deadlineMs) throw failure;

    left = left.filter((_, at) => isRefused[at]);
    if (!isLimited) core.router.suspect();
    await core.sleep(isLimited ? Math.max(1, first.logTimeMs) : RETRY_MS);
  }
}
