import { ADMIN_TIMEOUT_MS } from '../../client/admin/group-port.ts';
import { type MessageFilter, pullFilter } from '../../client/consuming/message-filter.ts';
import { ReceivedBatch } from '../../client/messages/message.ts';
import type { MessageQueue } from '../../client/messages/message-queue.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { topicNotFound } from '../../protocol/names.ts';
import { LOOKING_MEMBER } from '../../protocol/operations/pull.ts';
import { Op } from '../../protocol/operations.ts';
import type { Cursor } from '../../reader/stored-batches.ts';
import type { TimeRange } from '../../reader/topic-survey.ts';
import type { AdminSession } from '../connection/admin-session.ts';
import type { LineMaker, MessageLine, Placed } from './message-line.ts';

const PULL = {
  maxBytes: 1024 * 1024,
  maxMessages: 4_096,
  waitMs: 0,
  group: '',
  member: LOOKING_MEMBER,
  epoch: 0,
} as const;

/** The offsets [from, to) of a queue. */
export interface QueuePart extends MessageQueue {
  readonly from: number;
  readonly to: number;
  /** How many of them lay in gaps when the export began; missing: none. */
  readonly deleted?: number;
}

/** Number of a part's messages when the export began. */
export const messagesInPart = ({ from, to, deleted = 0 }: QueuePart): number => to - from - deleted;

/** Number of a part's offsets, from one on, that lie in gaps now. */
async function countGaps(
  session: AdminSession,
  { topic, brokerName, queueId, to }: QueuePart,
  from: number,
): Promise<number> {
  const countFrom = async (deletedFrom: number): Promise<number> =>
    (await session.leader(Op.queueRange, { topic, queueId, timeMs: 0, deletedFrom }, brokerName)).body.deleted ?? 0;
  const all = from < to ? await countFrom(from) : 0;
  return all === 0 ? 0 : Math.max(0, all - (await countFrom(to)));
}

/**
 * The parts of a topic's queues that are stored now.
 * @param only a broker group; null: all
 * @throws LedgerError if a broker group with queues does not answer
 */
export async function queueParts(
  session: AdminSession,
  topic: string,
  { sinceMs, untilMs }: TimeRange,
  only: string | null,
): Promise<QueuePart[]> {
  const { answers, failed } = await session.leaders(Op.topicList, { topics: [topic] });
  const described = answers.flatMap(({ brokerName, body }) => body.topics.map((each) => ({ ...each, brokerName })));
  // Each broker group makes its own topics for retries and dead letters, so their placement names no other group.
  const mayHave = (brokerName: string): boolean =>
    topic.startsWith('%') ||
    described.length === 0 ||
    described.some(({ placement }) => placement.some((one) => one.brokerName === brokerName));
  const missing = failed.find(({ brokerName }) => brokerName === (only ?? brokerName) && mayHave(brokerName));
  if (missing !== undefined) throw missing.error;
  if (described.length === 0) throw topicNotFound(topic);
  const parts: QueuePart[] = [];
  for (const { brokerName, queues } of described.filter((each) => each.brokerName === (only ?? each.brokerName))) {
    for (const { queueId, minOffset, maxOffset, deleted } of queues.filter(
      (queue) => queue.maxOffset > queue.minOffset,
    )) {
      const offsetAt = async (timeMs: number): Promise<number> =>
        (await session.leader(Op.queueRange, { topic, queueId, timeMs }, brokerName)).body.timeOffset;
      const from = sinceMs === undefined ? minOffset : await offsetAt(sinceMs);
      const to = untilMs === undefined ? maxOffset : Math.min(maxOffset, await offsetAt(untilMs + 1));
      const part = { topic, brokerName, queueId, from, to };
      if (from < to)
        parts.push(deleted === undefined ? part : { ...part, deleted: await countGaps(session, part, from) });
    }
  }
  return parts;
}

/** Pulls queues from their leaders, one after the other, without a consumer group. */
export class ClusterMessages {
  /** Messages that retention deleted before they were read. */
  expiredMessages = 0;
  readonly #session: AdminSession;
  readonly #maker: LineMaker;
  readonly #filter: MessageFilter | null;
  /**
   * Offsets in the rest of the current part that are known to lie in gaps. They are counted already, or were never to
   * be read.
   */
  #knownGaps = 0;

  constructor(session: AdminSession, maker: LineMaker, filter: MessageFilter | null) {
    this.#session = session;
    this.#maker = maker;
    this.#filter = filter;
  }

  /** @param onRead called with the number of messages that are done */
  async *read(
    parts: readonly QueuePart[],
    after: Cursor,
    onRead: (messages: number) => void,
  ): AsyncGenerator<Placed<MessageLine>> {
    const [first = 0, written = -1] = after;
    let done = 0;
    for (const [at, part] of parts.entries()) {
      let offset = at < first ? part.to : Math.max(part.from, at === first ? written + 1 : 0);
      this.#knownGaps = offset === part.from ? (part.deleted ?? 0) : await countGaps(this.#session, part, offset);
      while (offset < part.to) {
        offset = yield* this.#pull(part, at, offset);
        const left = Math.max(0, part.to - offset - this.#knownGaps);
        onRead(done + messagesInPart(part) - left);
      }
      done += messagesInPart(part);
    }
  }

  /**
   * Counts the new gaps from `offset` on, before the export continues at `nextOffset`.
   * @param trimmed unread offsets before the queue's start
   */
  async #countDeleted(part: QueuePart, offset: number, nextOffset: number, trimmed: number): Promise<void> {
    const gaps = await countGaps(this.#session, part, offset);
    this.expiredMessages += Math.max(0, trimmed + gaps - this.#knownGaps);
    this.#knownGaps = gaps === 0 ? 0 : await countGaps(this.#session, part, nextOffset);
  }

  /** After a shift of offsets, a part looks as if retention had deleted it. */
  async #checkUnshifted({ topic, brokerName, queueId, to }: QueuePart): Promise<void> {
    const { offset = to } = (
      await this.#session.leader(Op.queueRange, { topic, queueId, timeMs: 0, offset: to }, brokerName)
    ).body;
    if (offset === to) return;

    throw new LedgerError(
      'OFFSET_OUT_OF_RANGE',
      `broker group ${brokerName} was recovered, restored or promoted since the export began, and has other offsets now; export again into another file`,
    );
  }

  /** @returns the next offset */
  async *#pull(part: QueuePart, at: number, offset: number): AsyncGenerator<Placed<MessageLine>, number> {
    const { topic, brokerName, queueId } = part;
    const request = { topic, queueId, offset, ...PULL, ...pullFilter(this.#filter) };
    const answer = await this.#session
      .leader(Op.pull, request, brokerName, 4 * ADMIN_TIMEOUT_MS)
      .catch((error: unknown) => {
        if (error instanceof LedgerError && error.code === 'OFFSET_OUT_OF_RANGE') return error;
        throw error;
      });
    if (answer instanceof LedgerError) {
      const { minOffset } = (await this.#session.leader(Op.queueRange, { topic, queueId, timeMs: 0 }, brokerName)).body;
      if (minOffset <= offset) throw answer;
      await this.#countDeleted(part, minOffset, minOffset, Math.min(minOffset, part.to) - offset);
      return minOffset;
    }

    if (answer.body.minOffset > part.to) await this.#checkUnshifted(part);

    let from = 0;
    let passed = answer.body.nextOffset - offset;
    const batches = answer.body.batches.map(({ baseOffset, logTimeMs, sizeBytes, reference }) => {
      const batch = new ReceivedBatch(
        answer.raw.subarray(from, from + sizeBytes),
        part,
        baseOffset,
        logTimeMs,
        reference,
      );
      from += sizeBytes;
      passed -= batch.endOffset - Math.max(offset, baseOffset);
      return batch;
    });
    // A pull from before the queue's start begins there.
    const start = Math.max(
      offset,
      Math.min(answer.body.minOffset, batches[0]?.baseOffset ?? answer.body.nextOffset, part.to),
    );
    // An answer does not tell gaps from messages that the filter has left out.
    if (passed > 0) await this.#countDeleted(part, start, answer.body.nextOffset, start - offset);

    for (const batch of batches) yield* this.#maker.linesOf({ batch, cursor: [at] }, offset, part.to);
    if (answer.body.nextOffset > offset) return answer.body.nextOffset;
    throw new LedgerError(
      'OFFSET_OUT_OF_RANGE',
      `queue ${queueId} of ${topic} in ${brokerName} has lost offset ${offset}; the topic was replaced`,
    );
  }
}
