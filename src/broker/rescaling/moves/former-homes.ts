import { unlessAssertion } from '../../../base/assert.ts';
import {
  dedupGroupOf,
  dedupJobOf,
  dedupKeyOf,
  dedupUntilOf,
  MAX_DEDUP_BATCH_MESSAGES,
} from '../../../protocol/dedup.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { isGroupName } from '../../../protocol/names.ts';
import { openPlaces } from '../../../protocol/open-places.ts';
import { batchCount } from '../../../protocol/record-batch.ts';
import { topicShareOf } from '../../admin/topics/state/topic-records.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { digestOf } from '../../sending/dedup/state/digest.ts';
import { msgIdOf } from '../../sending/dedup/state/indexed-keys.ts';
import { digestText, HolderQuestions, type Question, type QuestionParts } from './holder-questions.ts';
import { OlderKeys } from './older-keys.ts';
import { isClosedIn, resumeText } from './remains.ts';

const CHECK = { everyMs: 1_000, topics: 64 } as const;
/**
 * A former home is asked for at least this long. A broker group also becomes a former home by asking for a key that it
 * needs for the retry of a dead letter (`Question.isRetry`). Until it has stored that retry, it may answer that it has
 * no keys, and would be dropped too early.
 */
const MIN_STAY_MS = 5_000;
/**
 * A former home that is missing from the topic's placement is not asked, and is forgotten after this time. It is not
 * forgotten at once, because a move that is under way may still add that broker group to the placement.
 */
const MAX_OPEN_MS = 3_600_000;
/** A parcel that is still unconfirmed at this age is reported in the log, and again at this interval. */
const STRANDED_MS = 60_000;

/** A new message, and the message in another broker group that has its deduplication key. */
export type Duplicate = readonly [msgId: string, holder: string];

/**
 * A *former home* of a topic is another broker group that may still have deduplication keys and unfinished jobs which
 * belong here since the topic has changed. The leader asks its former homes before it stores a message with a key.
 *
 * A closed broker group is asked until it has no keys and jobs left. An open one is asked until those from before the
 * change have ended (`older-keys.ts`). The leader always asks there first, and looks into its own state afterwards.
 * Keys and jobs travel in that direction, so one that moves in between is found in at least one place.
 */
export class FormerHomes implements Lifecycle, Deadline {
  dueMs = 0;
  slot = -1;
  readonly #parts: QuestionParts;
  readonly #olderKeys: OlderKeys;
  readonly #questions: HolderQuestions;
  /** The former homes are checked in rounds, some topics each second. These topic ids are left in the present round. */
  #unchecked: number[] = [];
  #reportedMs = 0;

  constructor(parts: QuestionParts) {
    this.#parts = parts;
    this.#olderKeys = new OlderKeys(parts.context);
    this.#questions = new HolderQuestions(parts, this.#olderKeys);
  }

  /**
   * The other broker groups that may have a key of a send.
   * @param isRetry the send retries a dead letter. A retry is stored in the broker group that has the dead letter, even
   * if its key now belongs to another one. So after a change of the topic, every open broker group is asked
   */
  peersOf(topic: TopicState, isRetry = false): string[] {
    const { brokerName, moves } = this.#parts.context.state;
    const isClosed = isClosedIn(topic, brokerName);
    const noted = isClosed ? [] : (moves.formerHomes.get(topic.id)?.keys() ?? []);
    const former = [...noted].filter((peer) => this.#isAsked(topic, peer));

    const mayHaveMoved = isClosed || topic.version > 1;
    if (!isRetry || !mayHaveMoved) return former;
    const open = openPlaces(topic.placement).map((place) => place.brokerName);
    return [...new Set([...former, ...open])].filter((peer) => peer !== brokerName);
  }

  /** A former home that has left the topic's placement has taken its keys with it, and cannot be asked. */
  #isAsked(topic: TopicState, peer: string): boolean {
    return topicShareOf(topic.placement, peer) !== undefined;
  }

  /**
   * Whether a job has ended, here and in the former homes. Schedules ask this about their last job.
   * @throws LedgerError if that cannot be told now
   */
  async hasEnded(topic: TopicState, id: string, group: string, peers = this.peersOf(topic)): Promise<boolean> {
    for (const peer of isGroupName(group) ? peers : [])
      if ((await this.#ask(peer, { topic, group, subject: 'job', ids: [id] }))[0] !== null) return false;
    return this.#parts.hasEnded(topic, id, group);
  }

  /**
   * The messages of an intact batch whose deduplication keys are taken in another broker group.
   * `sending/dedup/unique-sends.ts` logs the answer before the batch, so that apply drops those messages.
   * @throws LedgerError if that cannot be told now
   */
  async duplicatesIn(topic: TopicState, batch: Uint8Array, isRetry: boolean): Promise<Duplicate[]> {
    const peers = this.peersOf(topic, isRetry);
    if (peers.length === 0) return [];

    // A retry takes no key that only has a window.
    const keys = keysOf(batch).filter(({ group }) => !isRetry || group !== '');
    const duplicates: Duplicate[] = [];
    for (const alike of Map.groupBy(keys, ({ subject, group }) => `${subject} ${group}`).values()) {
      const { subject, group } = alike[0] as AskedKey;
      const question = { topic, group, subject, ids: alike.map(({ digest }) => digest) };
      const answers = await Promise.all(
        peers.map((peer) => this.#ask(peer, { ...question, isRetry: isRetry && !isClosedIn(topic, peer) })),
      );
      for (const holders of answers) {
        for (const [i, { msgId }] of alike.entries()) {
          const holder = holders[i] ?? null;
          // A key with a window that names a consumer group (`dedupUntilFinishedBy`) is free once its holder has ended.
          const isFree =
            holder === null ||
            (subject === 'window' && group !== '' && (await this.hasEnded(topic, holder, group, peers)));
          if (!isFree) duplicates.push([msgId, holder]);
        }
      }
    }

    if (isRetry && keys.length > 0) this.#olderKeys.expectRetry(topic);
    return duplicates;
  }

  /**
   * Refuses a batch of replacing jobs while a former home has a delayed job with one of their keys. No entry can remove
   * a job in one broker group and store one in another, so the new job must wait until the old one has arrived. An old
   * job that is already due is not replaced: it runs in the former home.
   * @throws LedgerError QUEUES_CLOSED, after which producers send again
   */
  async checkReplaceable(topic: TopicState, batch: Uint8Array): Promise<void> {
    const { state } = this.#parts.context;
    for (const [group, keys] of Map.groupBy(keysOf(batch), ({ group }) => group)) {
      const ids = keys.map(({ digest }) => digest);
      for (const peer of this.peersOf(topic)) {
        const holder = (await this.#ask(peer, { topic, group, subject: 'delayed', ids })).find((id) => id !== null);
        if (holder === undefined) continue;

        const cause = `job ${holder} has this key, and is still delayed in broker group ${peer}`;
        throw new LedgerError('QUEUES_CLOSED', `${cause}: remove it first, or ${resumeText(state, topic)}`);
      }
    }
  }

  async #ask(peer: string, question: Question): Promise<readonly (string | null)[]> {
    // A send does not wait for a former home that is known to be silent, because #check() notices its return. Other
    // peers have no such check, so they are asked anyway.
    if (this.peersOf(question.topic).includes(peer)) this.#questions.checkAnswers(peer, question.topic);
    return (await this.#questions.ask(peer, question)).holders;
  }

  afterApply(): void {
    const { deadlines, leadership, state } = this.#parts.context;
    if (this.slot < 0 && state.moves.formerHomes.size + state.moves.parcels.size > 0 && leadership.ready)
      deadlines.set(this, CHECK.everyMs);
  }

  due(): void {
    const { moves, topics } = this.#parts.context.state;
    if (this.#unchecked.length === 0) this.#unchecked = [...moves.formerHomes.keys()];
    for (const topicId of this.#unchecked.splice(0, CHECK.topics))
      for (const [brokerName, sinceMs] of moves.formerHomes.get(topicId) ?? [])
        void this.#check(topics.withId(topicId) as TopicState, brokerName, sinceMs).catch(unlessAssertion);

    this.#reportStranded();
    this.afterApply();
  }

  /** Drops a former home that has nothing left. The question also shows when a silent broker group answers again. */
  async #check(topic: TopicState, brokerName: string, sinceMs: number): Promise<void> {
    const { commands, context } = this.#parts;
    const ageMs = context.replica.logTimeMs() - sinceMs;
    const isDone = this.#isAsked(topic, brokerName)
      ? (await this.#questions.ask(brokerName, { topic, group: '', subject: 'job', ids: [] })).isVacated
      : ageMs >= MAX_OPEN_MS;
    if (isDone && ageMs >= MIN_STAY_MS)
      await commands.commit({ type: 'formerHomeDrop', topicId: topic.id, brokerName, sinceMs });
  }

  #reportStranded(): void {
    const { metrics, replica, state } = this.#parts.context;
    const nowMs = replica.logTimeMs();
    if (nowMs < this.#reportedMs + STRANDED_MS) return;
    for (const [topicId, { packedMs, jobs }] of state.moves.parcels) {
      if (nowMs < packedMs + STRANDED_MS) continue;
      const topic = state.topics.withId(topicId) as TopicState;
      metrics.event('delayed jobs stranded', {
        topic: topic.name,
        jobs: jobs.length,
        remedy: resumeText(state, topic),
      });
      this.#reportedMs = nowMs;
    }
  }

  leadershipLost(): void {
    this.#parts.context.deadlines.remove(this);
    this.#olderKeys.clear();
  }

  close(): void {
    this.leadershipLost();
  }
}

/** The deduplication key of one new message, in the form in which other broker groups are asked about it. */
interface AskedKey extends Pick<Question, 'subject' | 'group'> {
  readonly msgId: string;
  readonly digest: string;
}

function keysOf(batch: Uint8Array): AskedKey[] {
  const keys: AskedKey[] = [];
  for (let i = 0; i < Math.min(batchCount(batch, 0), MAX_DEDUP_BATCH_MESSAGES); i++) {
    const key = dedupKeyOf(batch, i);
    const group = dedupGroupOf(batch, i) ?? '';
    if (key === null || (group !== '' && !isGroupName(group))) continue;
    const subject = dedupUntilOf(batch, i) ?? 'window';
    const asked = { msgId: msgIdOf(batch, i), digest: digestText(digestOf(key)) };
    keys.push({ ...asked, subject, group });

    // A delayed job keeps its key beyond its window.
    const workers = dedupJobOf(batch, i);
    if (workers !== null && isGroupName(workers)) keys.push({ ...asked, subject: 'started', group: workers });
  }
  return keys;
}
