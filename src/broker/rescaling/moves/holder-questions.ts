import { unlessAssertion } from '../../../base/assert.ts';
import { within } from '../../../io/waits.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { LeaderNote, LeaderNotePort } from '../../../routing/leader-notes.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { HasEnded } from '../../sending/schedules/overlaps.ts';
import type { OlderKeys } from './older-keys.ts';
import { isClosedIn, isVacated } from './remains.ts';

/**
 * What a question asks about. A datagram has the index in this list.
 * - `job`: the ids are those of jobs. Have the jobs ended?
 * - `window`: the ids are digests of keys. Which message has taken the key for a window of time?
 * - `finished`, `started`: which job has the key, for a send whose key lasts until its job has finished or started?
 * - `delayed`: which job has the key and is still delayed?
 */
const SUBJECTS = ['job', 'window', 'finished', 'started', 'delayed'] as const;
const NO_HOLDER = '0'.repeat(32);
/** The waits for an answer, after each of which the question is sent again. */
const WAITS_MS = [50, 150, 300, 500] as const;
/** Questions that a leader works on at a time. It ignores further ones, which their senders then repeat. */
const MAX_ANSWERING = 4_096;

export interface Question {
  readonly topic: TopicState;
  readonly group: string;
  readonly subject: (typeof SUBJECTS)[number];
  /** At most 32. */
  readonly ids: readonly string[];
  /**
   * The asking broker group is about to take the key for the retry of a dead letter, although the key may belong
   * elsewhere. The answering group first records the asking one as a former home, so that later sends find the key.
   */
  readonly isRetry?: boolean;
}

export interface Holders {
  /** For each key the job that has it, and for each job its own id while it is unfinished; else null. */
  readonly holders: readonly (string | null)[];
  /** The answering broker group has no keys or jobs of the topic left, so it need not be asked again. */
  readonly isVacated: boolean;
}

export interface QuestionParts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly leaderNotes: LeaderNotePort;
  /** Whether a job has ended in this broker group. It asks no other one. */
  readonly hasEnded: HasEnded;
}

export const digestText = ({ buffer }: Uint32Array): string => Buffer.from(buffer).toString('hex');
const digestFrom = (text: string): Uint32Array => new Uint32Array(Uint8Array.from(Buffer.from(text, 'hex')).buffer);

/**
 * Sends and answers the datagrams in which one leader asks another which job *holds* a deduplication key, or whether a
 * job has ended. An answer decides whether a send is a duplicate. So it is never cached, and the answering leader first
 * passes a read barrier.
 */
export class HolderQuestions {
  readonly #parts: QuestionParts;
  readonly #olderKeys: OlderKeys;
  /**
   * The questions that await their answers, by index and serial. ask() adds an entry, and removes it when it returns.
   */
  readonly #open = new Map<string, (answer: LeaderNote<'holders'>) => void>();
  /** By topic, the broker groups that did not answer the last question. The next answer removes a group. */
  readonly #silent = new WeakMap<TopicState, Set<string>>();
  #serial = 0;
  #answering = 0;

  constructor(parts: QuestionParts, olderKeys: OlderKeys) {
    const { context, leaderNotes } = parts;
    this.#parts = parts;
    this.#olderKeys = olderKeys;
    leaderNotes.listen('holders', (answer) => this.#open.get(`${answer.index} ${answer.serial}`)?.(answer));
    leaderNotes.listen('askHolders', (question) => {
      if (!context.leadership.ready || this.#answering >= MAX_ANSWERING) return;
      this.#answering++;
      void this.#answer(question)
        .catch(unlessAssertion)
        .finally(() => this.#answering--);
    });
  }

  /**
   * Spares a send the wait for a silent group, which would delay the other topics of its connection.
   * @throws as ask()
   */
  checkAnswers(peer: string, topic: TopicState): void {
    if (this.#silent.get(topic)?.has(peer) === true) throw silenceOf(peer, topic);
  }

  /** @throws LedgerError QUEUES_CLOSED, after which producers send again */
  async ask(peer: string, { topic, group, subject, ids, isRetry = false }: Question): Promise<Holders> {
    const { context, leaderNotes } = this.#parts;
    // Index and serial identify the question. Each leader applies an entry of its own before it serves, so a late
    // answer to an earlier leader has another index.
    const index = context.state.appliedIndex;
    const serial = ++this.#serial;
    const { promise, resolve } = Promise.withResolvers<LeaderNote<'holders'>>();
    const numbers = {
      index,
      serial,
      version: topic.version,
      subject: SUBJECTS.indexOf(subject),
      isRetry: Number(isRetry),
    };

    let answer: LeaderNote<'holders'> | undefined;
    this.#open.set(`${index} ${serial}`, resolve);
    for (const waitMs of WAITS_MS) {
      if (answer !== undefined || !context.leadership.ready) break;
      leaderNotes.send('askHolders', { peer, topic: topic.name, group, ids, ...numbers });
      answer = await within(context.clock, waitMs, promise);
    }
    this.#open.delete(`${index} ${serial}`);

    if (answer === undefined) {
      this.#silent.getOrInsertComputed(topic, () => new Set()).add(peer);
      throw silenceOf(peer, topic);
    }
    this.#silent.get(topic)?.delete(peer);
    return {
      holders: (answer.ids ?? []).map((id) => (id === NO_HOLDER ? null : id)),
      isVacated: answer.isVacated === 1,
    };
  }

  async #answer(question: LeaderNote<'askHolders'>): Promise<void> {
    const { commands, context, hasEnded, leaderNotes } = this.#parts;
    const { replica, state } = context;
    const { peer, group, index, serial, ids = [] } = question;
    const subject = SUBJECTS[question.subject];
    if (subject === undefined || !(await new Promise<boolean>((resolve) => replica.readBarrier(resolve)))) return;
    const topic = state.topics.named(question.topic);
    if (topic === undefined) return;

    // This broker group has not heard of the change yet, and may still take the key after its answer. So it stays
    // silent, and the question is repeated.
    if (topic.version < question.version && !isClosedIn(topic, state.brokerName)) return;
    if (question.isRetry === 1)
      await commands.commit({
        type: 'formerHomesAdd',
        topicId: topic.id,
        brokerNames: [peer],
        isLenient: false,
      });

    const nowMs = replica.logTimeMs();
    const holders: string[] = [];
    for (const id of ids) {
      if (subject === 'job') holders.push((await hasEnded(topic, id, group)) ? NO_HOLDER : id);
      else if (subject === 'window')
        holders.push(state.dedupKeys.findDigest(topic.id, digestFrom(id), nowMs)?.msgId ?? NO_HOLDER);
      else if (subject === 'delayed')
        holders.push(state.jobKeys.delayedWith(topic.id, group, digestFrom(id), nowMs) ?? NO_HOLDER);
      else holders.push(state.jobKeys.blockerOf(topic.id, group, digestFrom(id), subject, nowMs) ?? NO_HOLDER);
    }

    const hasNone = (): boolean =>
      isClosedIn(topic, state.brokerName) ? isVacated(state, topic, nowMs) : this.#olderKeys.haveEnded(topic);
    const vacated = Number(ids.length === 0 && hasNone());
    leaderNotes.send('holders', { peer, topic: topic.name, group, index, serial, ids: holders, isVacated: vacated });
  }
}

function silenceOf(peer: string, { name }: TopicState): LedgerError {
  const remedy = `start it, or give it up with \`ledgermq cluster remove ${peer} --force\``;
  return new LedgerError(
    'QUEUES_CLOSED',
    `broker group ${peer} may have deduplication keys of ${name}, and does not answer: ${remedy}`,
  );
}
