import { counted } from '../../base/counted.ts';
import type { FailedGroup } from '../../client/admin/every-group.ts';
import type { GroupPort } from '../../client/admin/group-port.ts';
import type { ReceivedMessage } from '../../client/messages/message.ts';
import type { MessageQueue } from '../../client/messages/message-queue.ts';
import type { Cluster } from '../cluster.ts';
import type { TopicState } from '../readings/lists.ts';
import { badRequest } from '../refusal.ts';
import { PAGE_ROWS } from '../rows.ts';

/** Each queue costs two requests or more, and a page must come within seconds. A larger topic is refused. */
const MAX_QUEUES = 4_096;
/** Queues of one broker group that are read at a time. */
const PARALLEL_QUEUES = 64;
const MAX_PULL_BYTES = 1024 * 1024;
/** Once so much was read, the page ends with the last message that is known to be among the newest. */
const MAX_PAGE_BYTES = 64 * 1024 * 1024;
/** How much more of a queue is read at a time. */
const GROWTH = 4;

export interface NewestMessages {
  /** Newest first. */
  readonly messages: readonly ReceivedMessage[];
  readonly next: string | null;
  readonly failed: readonly FailedGroup[];
}

/** The place of a message in the list. That of a page's last message is its cursor, however many queues there are. */
type Place = Pick<ReceivedMessage, 'storeTimeMs' | 'brokerName' | 'queueId' | 'offset'>;
type QueueName = Pick<Place, 'brokerName' | 'queueId'>;

function byQueue(a: QueueName, b: QueueName): number {
  if (a.brokerName === b.brokerName) return a.queueId - b.queueId;
  return a.brokerName < b.brokerName ? -1 : 1;
}

const newestFirst = (a: Place, b: Place): number =>
  b.storeTimeMs - a.storeTimeMs || byQueue(a, b) || b.offset - a.offset;

/**
 * The newest messages of a topic, without a key.
 * @param untilMs only messages stored before this time; null: no limit
 * @param cursor `next` of the previous page
 * @throws Refusal BAD_REQUEST
 */
export async function newestMessages(
  cluster: Cluster,
  { topic, parts }: TopicState,
  untilMs: number | null,
  cursor: string | null,
): Promise<NewestMessages> {
  const after = cursor === null ? null : placeIn(cursor);
  const queues = parts.flatMap((part) =>
    part.queues.map(({ queueId }) => ({ topic, brokerName: part.describedBy, queueId })),
  );
  if (queues.length > MAX_QUEUES)
    throw badRequest(
      `${topic} has ${counted(queues.length, 'queue')}, and a list reads at most ${MAX_QUEUES}. Search by key or id, or click one queue on the page of a consumer group.`,
    );

  const tails: Tail[] = [];
  const failed = await visit(
    cluster.port,
    queues,
    async (queue) => void tails.push(await tailOf(cluster, queue, untilMs, after)),
  );
  const { messages, lost } = await readNewest(cluster, without(tails, failed));

  const last = messages.at(-1);
  const rest = without(tails, [...failed, ...lost]);
  const isLast = last === undefined || rest.every((tail) => tail.endsBy(last));
  return { messages, next: isLast ? null : cursorOf(last), failed: [...failed, ...lost] };
}

/** @param after the last message of the previous page, which is already before `untilMs` */
async function tailOf(
  cluster: Cluster,
  queue: MessageQueue,
  untilMs: number | null,
  after: Place | null,
): Promise<Tail> {
  // Messages with the cursor's time were on the previous page if their queue comes first.
  const endMs = after === null ? untilMs : after.storeTimeMs + Number(byQueue(queue, after) > 0);
  const { minOffset, maxOffset, timeOffset } = await cluster.messages.range(queue, endMs ?? 0);
  if (after !== null && byQueue(queue, after) === 0)
    return new Tail(queue, minOffset, Math.min(after.offset, maxOffset));
  return new Tail(queue, minOffset, endMs === null ? maxOffset : timeOffset);
}

/**
 * Reads the queues backwards in steps, and only those that may still have one of the newest messages: a message is read
 * with its body, so reading a whole page from each queue could fill the memory.
 * @returns in `lost`, the broker groups that stopped answering
 */
async function readNewest(
  cluster: Cluster,
  tails: readonly Tail[],
): Promise<{ readonly messages: readonly ReceivedMessage[]; readonly lost: readonly FailedGroup[] }> {
  let messages: ReceivedMessage[] = [];
  const lost: FailedGroup[] = [];
  const extend = async (tail: Tail): Promise<void> => {
    const found = await tail.extend(cluster);
    messages = [...messages, ...found].sort(newestFirst).slice(0, PAGE_ROWS);
  };

  for (;;) {
    const last = messages[PAGE_ROWS - 1];
    const open = without(tails, lost).filter((tail) => tail.mayHaveBefore(last));
    const hasReadEnough = tails.reduce((sum, { bytes }) => sum + bytes, 0) >= MAX_PAGE_BYTES;
    // No message is known to be the newest until each queue has shown one.
    const wanted = hasReadEnough ? open.filter(({ oldest }) => oldest === null) : open;
    if (wanted.length === 0)
      return { messages: messages.filter((message) => !open.some((tail) => tail.mayHaveBefore(message))), lost };
    lost.push(...(await visit(cluster.port, wanted, extend)));
  }
}

/** @returns the broker groups that failed; their further queues are left out */
async function visit<T extends Pick<QueueName, 'brokerName'>>(
  port: GroupPort,
  queues: readonly T[],
  work: (queue: T) => Promise<void>,
): Promise<readonly FailedGroup[]> {
  const byGroup = Map.groupBy(queues, ({ brokerName }) => brokerName);
  const { failed } = await port.only(byGroup.keys()).each(async (brokerName) => {
    const own = byGroup.get(brokerName) ?? [];
    for (let at = 0; at < own.length; at += PARALLEL_QUEUES)
      await Promise.all(own.slice(at, at + PARALLEL_QUEUES).map(work));
  });
  return failed;
}

const without = (tails: readonly Tail[], failed: readonly FailedGroup[]): Tail[] =>
  tails.filter((tail) => failed.every(({ brokerName }) => brokerName !== tail.brokerName));

/** Reads a queue backwards from an offset. It keeps no message, so that only the page's own stay in memory. */
class Tail {
  readonly queue: MessageQueue;
  readonly minOffset: number;
  /** The oldest message that was read. */
  oldest: Place | null = null;
  bytes = 0;
  /** Everything from here on was read. */
  from: number;
  #count = 0;
  /** Offsets that the next step reads. */
  #width = 1;
  /** More messages than the page can show lie between this offset and `from`. */
  #tooFar = Number.NEGATIVE_INFINITY;

  constructor(queue: MessageQueue, minOffset: number, end: number) {
    this.queue = queue;
    this.minOffset = minOffset;
    this.from = end;
  }

  get brokerName(): string {
    return this.queue.brokerName;
  }

  /** Whether an unread message could be on the page, and before `place` if there is one. */
  mayHaveBefore(place: Place | undefined): boolean {
    if (this.from <= this.minOffset || this.#count >= PAGE_ROWS) return false;
    return place === undefined || this.oldest === null || newestFirst(this.oldest, place) < 0;
  }

  /** Whether the queue has no message after `place` in the list. */
  endsBy(place: Place): boolean {
    return this.from <= this.minOffset && (this.oldest === null || newestFirst(this.oldest, place) <= 0);
  }

  /**
   * Retention can leave a few old jobs among millions of offsets. So steps grow over gaps, and shrink when they find
   * too many messages.
   */
  async extend(cluster: Cluster): Promise<readonly ReceivedMessage[]> {
    const from = Math.max(
      this.minOffset,
      this.from - this.#width,
      this.from - Math.ceil((this.from - this.#tooFar) / 2),
    );
    const room = PAGE_ROWS - this.#count;
    const found = await this.#read(cluster, from, room + 1);
    if (found.length > room) {
      this.#tooFar = from;
      return [];
    }

    const hasGaps = found.length < this.from - from;
    const [first] = found;
    if (first !== undefined) this.oldest = placeOf(first);
    this.#count += found.length;
    this.from = from;
    this.#width = hasGaps ? this.#width * GROWTH : Math.min(this.#count * (GROWTH - 1), room - found.length);
    // Retention has deleted those messages meanwhile.
    if (from <= this.#tooFar) this.#tooFar = Number.NEGATIVE_INFINITY;
    return found;
  }

  /** The messages from an offset up to `from`. It stops once it has `max`. */
  async #read({ messages }: Cluster, first: number, max: number): Promise<ReceivedMessage[]> {
    const found: ReceivedMessage[] = [];
    for (let offset = first; offset < this.from && found.length < max;) {
      const maxMessages = Math.min(this.from - offset, max - found.length);
      const pulled = await messages.pull(this.queue, offset, {
        maxMessages,
        maxBytes: MAX_PULL_BYTES,
        includeExpired: true,
      });
      for (const message of pulled.messages) {
        if (message.offset >= this.from) break;
        found.push(message);
        this.bytes += message.sizeBytes;
      }
      if (pulled.nextOffset <= offset) break;
      offset = pulled.nextOffset;
    }
    return found;
  }
}

const placeOf = ({ storeTimeMs, brokerName, queueId, offset }: Place): Place => ({
  storeTimeMs,
  brokerName,
  queueId,
  offset,
});

const cursorOf = ({ storeTimeMs, brokerName, queueId, offset }: Place): string =>
  `${storeTimeMs}/${brokerName}/${queueId}/${offset}`;

/** @throws Refusal BAD_REQUEST */
function placeIn(cursor: string): Place {
  const [, timeMs, brokerName, queueId, offset] = /^(\d{1,15})\/(.+)\/(\d{1,5})\/(\d{1,16})$/.exec(cursor) ?? [];
  if (brokerName === undefined) throw badRequest('cursor is not valid: pass `next` of an earlier answer unchanged');
  return { storeTimeMs: Number(timeMs), brokerName, queueId: Number(queueId), offset: Number(offset) };
}
