/**
 * # Deduplication
 *
 * A message with a `dedupKey` is dropped while an earlier message has that key. Apply decides this, so all replicas
 * agree, and a new leader has nothing to rebuild. The batch is logged as a *guarded* entry, and its *guard* is the
 * table that admits or drops it. There are two such tables:
 *
 *  - `state/dedup-keys.ts` has *windows*: a key is taken until a fixed time.
 *  - `state/job-keys.ts` has keys that *follow their job*: a key is taken until the job has started, or has finished.
 *
 * This file checks guarded sends before they are proposed, and explains their refusals.
 *
 * ## One key and four jobs
 *
 * A program adds jobs with the `dedupKey` `user-7`, and no further option, to the job queue `mail`. Such a job takes
 * both kinds of key: a window of five minutes, and the key until it starts.
 *
 *  1. At 12:00, job J1 arrives. `unique-sends.ts` has nothing to look up, `guardedRefusal()` checks the batch's form,
 *     and the leader proposes it. Apply finds the key free, and gives J1 offset 40. It stores the key's digest
 *     (`state/digest.ts`) with a window until 12:05 (`state/key-table.ts`), and in a row that names offset 40
 *     (`state/job-key-rows.ts`).
 *  2. At 12:02, J2 arrives and is proposed in the same way. The key is taken, so apply drops the batch. `holdersOf()`
 *     gives the producer J1's id.
 *  3. At 12:10, J3 arrives. The window has ended, but the row still names offset 40. `state/job-progress.ts` compares
 *     that with the workers' cursor, which is at 38. So J1 has not started, and J3 is dropped, too.
 *  4. At 12:11, a worker takes J1. That changes neither table, so pops and acknowledgements pay nothing for keys.
 *  5. At 12:12, J4 arrives. Offset 40 is now in a worker's checkpoint, so the key is free. J4 gets offset 57, a new
 *     window and the row. Without J4, a *sweep* would have removed the row some time after J1's end (`key-sweeper.ts`).
 *
 * ## Further cases
 *
 *  - `unique-sends.ts` delays a send for which the leader must first read the log, or ask another broker group.
 *  - `state/replacements.ts` lets a job take a key from the job that has it, and removes that job.
 *  - `newest-jobs.ts` finds the last job of a key that is free again, through the index of `state/indexed-keys.ts`.
 */
import { needsOf } from '../../../protocol/access/actions.ts';
import { findMessageProperty } from '../../../protocol/batch-keys.ts';
import {
  dedupGroupOf,
  dedupJobOf,
  dedupKeyOf,
  dedupWindowOf,
  MAX_DEDUP_BATCH_MESSAGES,
  MAX_DEDUP_KEY_BYTES,
  MAX_DEDUP_WINDOW_MS,
} from '../../../protocol/dedup.ts';
import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { retriedLetterOf } from '../../../protocol/letter-retry.ts';
import type { DedupUse } from '../../../protocol/operations/dedup.ts';
import type { SendPart } from '../../../protocol/operations/send.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import { Property } from '../../../protocol/properties.ts';
import { BatchFlag, batchChecksum, batchCount, batchFlags } from '../../../protocol/record-batch.ts';
import type { BrokerContext } from '../../context.ts';
import { tooManyRemoved } from '../../jobs/removal/removals.ts';
import { StateLimits } from '../../limits.ts';
import type { Answer } from '../../requests/answers.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import { sendCause } from '../../requests/refusals/send-cause.ts';
import type { Session } from '../../requests/session.ts';
import { resumeText } from '../../rescaling/moves/remains.ts';
import type { CommandOf } from '../../state/commands.ts';
import type { BrokerStateMachine } from '../../state/state-machine.ts';
import { tooManyCancelled } from '../delay/service.ts';
import type { KeyHolder } from './state/dedup-keys.ts';

/**
 * The operations that send guarded batches. Each is an operation of its own, so that an older broker refuses it instead
 * of storing duplicates.
 * - `sendDeduplicated`: keys with a window.
 * - `sendUnique`: keys with a window and `dedupUntilFinishedBy` (unique-sends.ts).
 * - `sendJobs`: keys that follow their job.
 * - `sendReplacing`: jobs that replace the jobs that have their keys.
 * - `sendRetries`: dead letters that are sent back to their job queue.
 */
export type GuardedOp = 'sendDeduplicated' | 'sendUnique' | 'sendJobs' | 'sendReplacing' | 'sendRetries';

/** A bit for each message of a deduplicated batch. */
const ALL_MESSAGES = 0xffff_ffff;

const isIn = (batch: Uint8Array, i: number, property: string): boolean =>
  findMessageProperty(batch, i, property) !== null;

/** Checks a part of a guarded send before it is proposed. @param batch has passed checkBatch() */
export function guardedRefusal(
  { access, state }: BrokerContext,
  session: Session,
  op: GuardedOp,
  batch: Uint8Array,
): ErrorCode | LedgerError | null {
  const isRetry = isIn(batch, 0, Property.retriedLetter);
  // A transaction that is rolled back would keep its key.
  if ((batchFlags(batch, 0) & BatchFlag.half) !== 0) return 'BAD_REQUEST';
  if (isRetry) {
    const letter = retriedLetterOf(batch);
    // Only `sendRetries` may carry such a copy, because LetterChecks looks up the letter's topic only for that
    // operation.
    if (letter === null || op !== 'sendRetries') return 'BAD_REQUEST';
    const denial = access.refusalOf(session, op, needsOf({ group: 'Sub' }, letter));
    return denial === null ? null : new LedgerError('NO_PERMISSION', denial);
  }
  const guard = state.guards.of(batch)?.guard;
  if (guard !== state.dedupKeys && guard !== state.jobKeys) return 'BAD_REQUEST';
  for (let i = 0; i < batchCount(batch, 0); i++)
    if (dedupKeyOf(batch, i) === null || dedupWindowOf(batch, i) === 0) return 'BAD_REQUEST';
  return op === 'sendReplacing' && !isIn(batch, 0, Property.dedupUntil) ? 'BAD_REQUEST' : null;
}

/** The command that makes the jobs of a batch replace others (state/replacements.ts). */
export function replacementOf(batch: Uint8Array): CommandOf<'jobsReplace'> {
  return { type: 'jobsReplace', checksum: batchChecksum(batch, 0), mayRemoveQueued: ALL_MESSAGES };
}

/**
 * The ids of the messages that have the keys of a dropped batch, with a space between them; an id is empty if its key
 * is free by now.
 * @param dropped has a bit for each message whose key was taken
 */
export function holdersOf({ state }: BrokerContext, topicId: number, batch: Uint8Array, dropped: number): string {
  const ids: string[] = [];
  for (let i = 0; i < batchCount(batch, 0); i++) {
    if (((dropped >>> i) & 1) === 0) continue;
    ids.push(state.moves.holderOf(batch, i) ?? holderHere(state, topicId, batch, i)?.msgId ?? '');
  }
  return ids.join(' ');
}

function holderHere(state: BrokerStateMachine, topicId: number, batch: Uint8Array, i: number): KeyHolder | null {
  const { dedupKeys, jobKeys, logTimeMs } = state;
  const key = dedupKeyOf(batch, i);
  if (key === null) return null;
  if (isIn(batch, i, Property.dedupUntil)) return jobKeys.find(topicId, key, dedupGroupOf(batch, i), logTimeMs);

  const group = dedupJobOf(batch, i);
  const job = group === null ? null : jobKeys.find(topicId, key, group, logTimeMs);
  return job ?? dedupKeys.find(topicId, key, logTimeMs);
}

/**
 * The keys of a topic in the fuller of the two tables. A job with a window is in both, so a sum would count it twice.
 * @returns null if the topic never had a key
 */
export function dedupUseOf(
  { dedupKeys, jobKeys }: BrokerStateMachine,
  topicId: number,
  nowMs: number,
): DedupUse | null {
  const windows = dedupKeys.use(topicId, nowMs);
  const jobs = jobKeys.use(topicId);
  if (windows === null || jobs === null) return windows ?? jobs;

  const shareOf = ({ keys, maxKeys }: DedupUse): number => keys / Math.max(1, maxKeys);
  const fuller = shareOf(windows) >= shareOf(jobs) ? windows : jobs;
  return { ...fuller, duplicates: windows.duplicates + jobs.duplicates };
}

function tooManyCause(state: BrokerStateMachine, topic: string, op: GuardedOp): string {
  const { brokerName, dedupKeys, jobKeys, pop, timers, topics } = state;
  const topicId = topics.named(topic)?.id ?? 0;
  const share = `and topic ${topic} has used up its share`;
  if (op === 'sendRetries')
    return `broker group ${brokerName} has no room for the job's key, or for more than ${StateLimits.maxReplayMarks} marks of retried dead letters: \`ledgermq topic describe ${topic}\` shows its keys, and \`ledgermq dlq purge\` deletes dead letters with their marks`;

  const takesWindows = op === 'sendDeduplicated' || op === 'sendUnique';
  if (takesWindows && !dedupKeys.hasRoomFor(topicId, MAX_DEDUP_BATCH_MESSAGES))
    return `broker group ${brokerName} has ${dedupKeys.size} of at most ${StateLimits.maxDedupKeys} deduplication keys, ${share}: wait until windows end, choose a shorter dedupWindowMs, or add a broker group`;
  if (op === 'sendReplacing' && !timers.cancelled.hasRoomFor(topicId)) return tooManyCancelled(state, topic);
  if (op === 'sendReplacing' && pop.removed.isFullFor(topicId, MAX_DEDUP_BATCH_MESSAGES))
    return tooManyRemoved(state, topic);
  if (jobKeys.isFullFor(topicId))
    return `broker group ${brokerName} has ${jobKeys.size} of at most ${StateLimits.maxJobKeys} unfinished jobs with a dedupKey, ${share}: let the workers catch up, remove jobs, or add a broker group. A job with a dedupWindowMs counts only for that time`;
  return `topic ${topic} has unfinished jobs with a dedupKey for ${StateLimits.maxJobKeyGroups} consumer groups, the maximum: check the name of the group, or use another topic`;
}

/** @returns undefined if the refusal is not about the job that was to be replaced */
function replacingCause(state: BrokerStateMachine, code: ErrorCode, topic: string): string | undefined {
  if (code === 'GROUP_MODE_CONFLICT')
    return `a job can be replaced only for a group of workers, and this group reads ${topic} as a stream: check the group's name`;

  const found = state.topics.named(topic);
  const parcel = state.moves.parcels.get(found?.id ?? 0);
  if (code !== 'QUEUES_CLOSED' || found === undefined || parcel === undefined) return undefined;
  return `the job with this key is on its way to broker group ${parcel.to}; ${resumeText(state, found)}`;
}

/** The text for a refused part of a guarded send. */
export function guardedSendCause(context: BrokerContext, code: ErrorCode, part: SendPart, op: GuardedOp): string {
  if (code === 'TOO_MANY') return tooManyCause(context.state, part.topic, op);
  if (code === 'BAD_REQUEST')
    return `a deduplicated batch must have at most ${MAX_DEDUP_BATCH_MESSAGES} messages outside of a transaction, each with a different key of 1 to ${MAX_DEDUP_KEY_BYTES} bytes and a window of 1 to ${MAX_DEDUP_WINDOW_MS} ms`;

  const ofOldJob = op === 'sendReplacing' ? replacingCause(context.state, code, part.topic) : undefined;
  return ofOldJob ?? sendCause(context, code, part);
}

/** Answers `dedupKeyGet`: which message has a key now. The answer is empty if the key is free. */
export function getDedupKey(context: BrokerContext, request: RequestBody<'dedupKeyGet'>): Answer<'dedupKeyGet'> {
  const { state, replica } = context;
  const topic = state.topics.named(request.topic);
  if (topic === undefined) throw refusalError(context, 'TOPIC_NOT_FOUND', request);
  const key = Buffer.from(request.key);
  const nowMs = replica.logTimeMs();
  const stored =
    state.jobKeys.find(topic.id, key, request.group ?? null, nowMs) ?? state.dedupKeys.find(topic.id, key, nowMs);
  return stored === null ? {} : { stored };
}
