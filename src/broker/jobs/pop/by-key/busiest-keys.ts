import type { Task } from '../../../../base/task.ts';
import { type ListedKey, MAX_LISTED_KEYS } from '../../../../protocol/operations/group-controls.ts';
import type { RequestBody, ResponseBody } from '../../../../protocol/operations.ts';
import { Property } from '../../../../protocol/properties.ts';
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { refusalError } from '../../../requests/refusals/causes.ts';
import type { Session } from '../../../requests/session.ts';
import { lagCostOf, lagOf } from '../../../streams/groups/describe.ts';
import type { Reader } from '../../../streams/pull/reader.ts';
import { messagesOf, textOf } from '../serving/read-messages.ts';
import type { Key, WaitReason } from './key.ts';
import { readForKeys } from './key-hashes.ts';
import { KeyIndex } from './key-index.ts';

/** Ordering keys can have 32 KB. */
const MAX_KEY_CHARACTERS = 200;

/** A key that may get into the list. `size` is the number of its unfinished messages. */
interface Row {
  readonly queue: QueueState;
  readonly size: number;
  readonly listed: ListedKey;
}

interface Counted {
  rows: Row[];
  /** All keys with unfinished messages, and the unfinished messages whose keys the leader has not read. */
  keyCount: number;
  unread: number;
}

/**
 * Answers `groupKeys`, which shows an operator the ordering keys with the most unfinished messages, and why they wait.
 * The index has only hashes, so the text of each listed key is read from its oldest message.
 */
export class BusiestKeys {
  readonly #context: BrokerContext;
  readonly #reader: Reader;

  constructor(context: BrokerContext, reader: Reader) {
    this.#context = context;
    this.#reader = reader;
  }

  async list(request: RequestBody<'groupKeys'>, session: Session): Promise<ResponseBody<'groupKeys'>> {
    const { group } = request;
    const topic = this.#context.state.topics.named(request.topic);
    if (topic === undefined) throw refusalError(this.#context, 'TOPIC_NOT_FOUND', request);
    const { rows, keyCount, unread } = await this.#context.scheduler.run(this.#count(group, topic), {
      priority: 'request',
      key: session,
    });
    const keys: ListedKey[] = [];
    for (const row of rows) if (!session.closed) keys.push(await this.#named(row));
    return { keys, keyCount, unread };
  }

  *#count(name: string, topic: TopicState): Task<Counted> {
    const { replica, scheduler, state } = this.#context;
    const counted: Counted = { rows: [], keyCount: 0, unread: 0 };
    let least = 0;
    for (const queue of topic.queues) {
      const group = state.groups.named(name);
      const popped = state.pop.queue(name, topic.id, queue.queueId);
      const index = KeyIndex.of(popped);
      index?.advance(replica.logTimeMs());
      if (group !== undefined) counted.unread += Math.max(0, lagOf(group, queue, state) - (index?.knownCount ?? 0));
      if (scheduler.shouldYield(lagCostOf(popped))) yield;
      // A copy, or keys that come and go between the steps could make the loop endless.
      for (const key of [...(index?.keys.values() ?? [])]) {
        if (key.size > 0) counted.keyCount++;
        if (key.size > least && counted.rows.push(rowOf(queue, index as KeyIndex, key)) === 2 * MAX_LISTED_KEYS) {
          counted.rows = busiest(counted.rows);
          least = (counted.rows.at(-1) as Row).size;
        }
        if (scheduler.shouldYield(1)) yield;
      }
    }
    return { ...counted, rows: busiest(counted.rows) };
  }

  /** Adds the key's text and the age of its oldest message. If that message cannot be read, the row lacks both. */
  async #named({ queue, listed }: Row): Promise<ListedKey> {
    const { replica, scheduler, state } = this.#context;
    if (scheduler.shouldYield()) await scheduler.pause('request');
    if (state.topics.withId(queue.topic.id) === undefined || listed.offset < queue.minOffset) return listed;
    const read = await readForKeys(this.#reader, queue, [listed.offset]).catch(() => null);
    const message = read && messagesOf(read)(listed.offset);
    if (message === null) return listed;
    const text = textOf(message, Property.shardingKey);
    const key = text !== null && {
      key: text.length > MAX_KEY_CHARACTERS ? `${text.slice(0, MAX_KEY_CHARACTERS).toWellFormed()}…` : text,
    };
    return { ...listed, ...key, oldestAgeMs: Math.max(0, Math.round(replica.logTimeMs() - message.logTimeMs)) };
  }
}

const busiest = (rows: Row[]): Row[] => rows.sort((a, b) => b.size - a.size).slice(0, MAX_LISTED_KEYS);

function rowOf(queue: QueueState, index: KeyIndex, key: Key): Row {
  const { size, counts, isKeyless, first: offset } = key;
  const inProgress = key.inProgress + counts.finishing;
  const retrying = counts.retrying + counts.due - key.urgentCount;
  const heldBy = size > inProgress + counts.retrying + counts.postponed ? index.waitReasonOf(key) : null;
  const listed = {
    isKeyless,
    queueId: queue.queueId,
    offset,
    waiting: size - inProgress - retrying,
    inProgress,
    retrying,
    ...(counts.postponed > 0 && { postponed: counts.postponed }),
  };
  return { queue, size, listed: { ...listed, ...reasonFields(heldBy, key) } };
}

/** Released clients refuse further values of `heldBy`. */
function reasonFields(reason: WaitReason | null, key: Key): Pick<ListedKey, 'heldBy' | 'arePostponed' | 'isPaused'> {
  if (reason === null) return {};
  if (reason === 'pause') return { heldBy: 'backOff', isPaused: true };
  return { heldBy: reason, ...(reason === 'retries' && key.hasTooManyPostponed && { arePostponed: true }) };
}
