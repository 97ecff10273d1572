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
 * The sends whose batches are guarded. They are operations of their own so that a broker refuses those that it does not
 * know.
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
    // LetterChecks has looked up the letter's topic only for that operation.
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
