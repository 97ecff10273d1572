import { askAll, type FailedGroup } from '../../client/admin/every-group.ts';
import type { ReceivedMessage } from '../../client/message.ts';
import type { MessageQueue } from '../../client/message-queue.ts';
import type { Cluster } from '../cluster.ts';
import type { TopicState } from '../readings/lists.ts';
import { badRequest } from '../refusal.ts';
import { PAGE_ROWS } from '../rows.ts';

/** Each queue is read by itself. A topic with more queues is read in the first ones of each broker group. */
const MAX_QUEUES = 64;
const MAX_PULL_BYTES = 1024 * 1024;
/**
 * Once so much was read for a page, it shows what is known: the newest messages of each queue, and perhaps not the
 * newest of all.
 */
const MAX_PAGE_BYTES = 64 * 1024 * 1024;
/** How much more of a queue is read at a time. */
const GROWTH = 4;

export interface NewestMessages {
  /** Newest first. */
  readonly messages: readonly ReceivedMessage[];
  readonly next: string | null;
  readonly failed: readonly FailedGroup[];
}

/** Where a page ends in each queue, by `brokerName/queueId`. */
type Ends = Readonly<Record<string, number>>;

/**
 * The newest messages of a topic, without a key.
 * @param untilMs only messages stored before this time; null: no limit
 * @param cursor `next` of the previous page
 */
export async function newestMessages(
  cluster: Cluster,
  { topic, parts }: TopicState,
  untilMs: number | null,
  cursor: string | null,
): Promise<NewestMessages> {
  const ends = cursor === null ? {} : endsIn(cursor);
  const perGroup = Math.max(1, Math.floor(MAX_QUEUES / Math.max(1, parts.length)));
  const names = parts.map(({ describedBy }) => describedBy);
  const { answers, failed } = await askAll(names, async (brokerName) => {
    const queues = parts.find(({ describedBy }) => describedBy === brokerName)?.queues ?? [];
    return Promise.all(
      queues.slice(0, perGroup).map(async ({ queueId }) => {
        const queue = { topic, brokerName, queueId };
        const { minOffset, maxOffset, timeOffset } = await cluster.messages.range(queue, untilMs ?? 0);
        const end = Math.min(ends[`${brokerName}/${queueId}`] ?? maxOffset, untilMs === null ? maxOffset : timeOffset);
        return new Tail(queue, minOffset, end);
      }),
    );
  });
  const { tails, lost } = await readNewest(
    cluster,
    answers.flatMap(({ body }) => body),
  );
  const messages = newestOf(tails);
  const shown = new Set(messages);
  const rest = tails.map(({ queue, minOffset, from, messages: own }) => {
    const offsets = own.filter((message) => !shown.has(message)).map(({ offset }) => offset + 1);
    return { name: `${queue.brokerName}/${queue.queueId}`, minOffset, end: Math.max(from, ...offsets) };
  });
  const isLast = rest.every(({ minOffset, end }) => end <= minOffset);
  // A broker group that does not answer now goes on from the same place later.
  const next = isLast
    ? null
    : JSON.stringify({ ...ends, ...Object.fromEntries(rest.map(({ name, end }) => [name, end])) });
  return { messages, next, failed: [...failed, ...lost] };
}

/**
 * Reads the queues backwards in steps, and only those that may still have one of the newest messages: a message is read
 * with its body, so reading a whole page from each queue could fill the memory.
 * @returns the tails without those of the broker groups in `lost`, which stopped answering
 */
async function readNewest(
  cluster: Cluster,
  all: readonly Tail[],
): Promise<{ readonly tails: readonly Tail[]; readonly lost: readonly FailedGroup[] }> {
  let tails = all;
  const lost: FailedGroup[] = [];
  while (tails.reduce((sum, { bytes }) => sum + bytes, 0) < MAX_PAGE_BYTES) {
    const last = newestOf(tails)[PAGE_ROWS - 1]?.storeTimeMs ?? Number.NEGATIVE_INFINITY;
    const open = Map.groupBy(
      tails.filter((tail) => tail.hasMore && tail.oldestMs > last),
      ({ queue }) => queue.brokerName,
    );
    if (open.size === 0) break;
    const { failed } = await askAll([...open.keys()], (brokerName) =>
      Promise.all((open.get(brokerName) ?? []).map((tail) => tail.extend(cluster))),
    );
    lost.push(...failed);
    tails = tails.filter(({ queue }) => failed.every(({ brokerName }) => brokerName !== queue.brokerName));
  }
  return { tails, lost };
}

function newestOf(tails: readonly Tail[]): ReceivedMessage[] {
  const all = tails.flatMap(({ messages }) => messages);
  return all.sort((a, b) => b.storeTimeMs - a.storeTimeMs || b.offset - a.offset).slice(0, PAGE_ROWS);
}

/** The last messages of a queue before an offset, as far as they were read. */
class Tail {
  readonly queue: MessageQueue;
  readonly minOffset: number;
  readonly messages: ReceivedMessage[] = [];
  bytes = 0;
  /** Everything from here on was read. */
  from: number;
  /** Offsets that the next step reads. */
  #width = 1;
  /** More messages than the page can show lie between this offset and `from`. */
  #tooFar = Number.NEGATIVE_INFINITY;

  constructor(queue: MessageQueue, minOffset: number, end: number) {
    this.queue = queue;
    this.minOffset = minOffset;
    this.from = end;
  }

  /** Whether there are older messages that could be on the page. */
  get hasMore(): boolean {
    return this.from > this.minOffset && this.messages.length < PAGE_ROWS;
  }

  get oldestMs(): number {
    return this.messages.reduce((oldest, { storeTimeMs }) => Math.min(oldest, storeTimeMs), Number.POSITIVE_INFINITY);
  }

  /**
   * Retention can leave a few old jobs among millions of offsets. So steps grow over gaps, and shrink when they find
   * too many messages.
   */
  async extend(cluster: Cluster): Promise<void> {
    const from = Math.max(
      this.minOffset,
      this.from - this.#width,
      this.from - Math.ceil((this.from - this.#tooFar) / 2),
    );
    const room = PAGE_ROWS - this.messages.length;
    const found = await this.#read(cluster, from, room + 1);
    if (found.length > room) {
      this.#tooFar = from;
      return;
    }

    const hasGaps = found.length < this.from - from;
    this.messages.push(...found);
    this.from = from;
    this.#width = hasGaps ? this.#width * GROWTH : Math.min(this.messages.length * (GROWTH - 1), room - found.length);
    // Retention has deleted those messages meanwhile.
    if (from <= this.#tooFar) this.#tooFar = Number.NEGATIVE_INFINITY;
  }

  /** The messages from an offset up to `from`. It stops once it has `max`. */
  async #read({ messages }: Cluster, first: number, max: number): Promise<ReceivedMessage[]> {
    const found: ReceivedMessage[] = [];
    for (let offset = first; offset < this.from && found.length < max; ) {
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

/** @throws Refusal BAD_REQUEST */
function endsIn(cursor: string): Ends {
  try {
    const ends: unknown = JSON.parse(cursor);
    if (typeof ends === 'object' && ends !== null && Object.values(ends).every(Number.isSafeInteger))
      return ends as Ends;
  } catch {
    // The refusal below names the cause.
  }
  throw badRequest('cursor is not valid: pass `next` of an earlier answer unchanged');
}
