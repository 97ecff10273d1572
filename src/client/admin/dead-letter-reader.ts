import { LedgerError } from '../../protocol/errors.ts';
import { dlqTopicOf } from '../../protocol/names.ts';
import { MAX_LISTED_JOBS } from '../../protocol/operations/job-lists.ts';
import { Op, type ResponseBody } from '../../protocol/operations.ts';
import { ReceivedBatch, type ReceivedMessage } from '../messages/message.ts';
import { countGapsFrom } from './backlog.ts';
import type { DeadLetter, DeadLetterPlace } from './dead-letter.ts';
import type { GroupPort } from './group-port.ts';
import { BULK_PAGE, oldestFirst } from './letter-pages.ts';
import { PULL_BYTES, pullBatches } from './pull-batches.ts';

export const PAGE_DEAD_LETTERS = 100;

type Mark = ResponseBody<'deadLetterMarks'>['marks'][number];
type Reason = NonNullable<ResponseBody<'deadLetterMarks'>['reasons']>[number];
/** Notes of a broker group about its dead letters, by offset. */
interface Notes {
  readonly marks: ReadonlyMap<number, Mark>;
  readonly reasons: ReadonlyMap<number, Reason>;
  /**
   * Letters before this offset were deleted after their pull. Without its mark, a removed or replayed one would look
   * untouched.
   */
  readonly deletedBefore: number;
  /** Some later letters have become gaps after their pull, and have no marks either. The page must be pulled again. */
  readonly isOutdated?: boolean;
}

interface Pulled {
  /** Views of one answer. */
  readonly messages: readonly ReceivedMessage[];
  /** Whether that has no other messages. */
  readonly isWhole: boolean;
  readonly minOffset: number;
  readonly nextOffset: number;
}

interface Reading {
  readonly pageSize?: number;
  readonly isWanted?: (letter: DeadLetter) => boolean;
  /** No caller's code sees the letters, so they need no reasons, and a page may share its memory. */
  readonly isOnlyCopied?: boolean;
}

/** Reads the dead letters of a consumer group from its broker groups, and joins them with their marks and reasons. */
export class DeadLetterReader {
  readonly #port: GroupPort;
  readonly #group: string;
  readonly #topic: string | undefined;

  /** @param topic read only from the broker groups of this topic */
  constructor(port: GroupPort, group: string, topic: string | undefined) {
    this.#port = port;
    this.#group = group;
    this.#topic = topic;
  }

  /**
   * The letters of all broker groups, oldest first.
   * @param from where to begin in some of the broker groups
   */
  async *all(from: readonly DeadLetterPlace[] = []): AsyncGenerator<DeadLetter> {
    const rangesOf = (name: string) =>
      this.ranges(
        [name],
        from.find(({ brokerName }) => brokerName === name),
      );
    const ranges = await Promise.all((await this.#port.brokerNames(this.#topic)).map(rangesOf));
    const groups = ranges.flat().map(({ brokerName, offset, end }) => this.#pages(brokerName, offset, end));
    for await (const letters of oldestFirst(groups)) yield* letters;
  }

  /** As all(), in pages, and without most of the letters that were retried. */
  async *perhapsDead(reading: Reading): AsyncGenerator<DeadLetter[]> {
    yield* oldestFirst((await this.allRanges()).map((range) => this.#perhapsDeadIn(range, reading)));
  }

  /** Retried letters stay for days, so a few dead ones can lie among very many. Only their pages are read then. */
  async *#perhapsDeadIn(
    { brokerName, offset, end }: DeadLetterPlace & { readonly end: number },
    reading: Reading,
  ): AsyncGenerator<DeadLetter[]> {
    const dead = end - offset > PAGE_DEAD_LETTERS ? await this.#deadOffsets(brokerName) : null;
    if (dead === null) yield* this.#pages(brokerName, offset, end, { ...reading, pageSize: BULK_PAGE.letters });
    let readTo = offset;
    for (const from of dead ?? []) {
      if (from < readTo) continue;
      readTo = Math.min(end, from + PAGE_DEAD_LETTERS);
      yield* this.#pages(brokerName, from, readTo, reading);
    }
  }

  /** @returns ascending; null if they are many, or the broker group does not list them for this user */
  async #deadOffsets(brokerName: string): Promise<number[] | null> {
    if (this.#topic === undefined) return null;
    const request = {
      topic: this.#topic,
      group: this.#group,
      state: 'deadLetter',
      limit: MAX_LISTED_JOBS,
      after: [],
    } as const;
    const page = await this.#port.ask(brokerName, Op.jobList, request).catch(() => null);
    return page === null || page.next !== undefined ? null : page.jobs.map(({ offset = 0 }) => offset).reverse();
  }

  /** The letters that one read finds from this place on, up to 100. */
  async pageAt({ brokerName, offset }: DeadLetterPlace): Promise<DeadLetter[]> {
    const { offset: first, end } = await this.range(brokerName);
    if (offset < first) return [];

    for await (const letters of this.#pages(brokerName, offset, end)) return letters;
    return [];
  }

  async allRanges(): Promise<{ brokerName: string; offset: number; end: number }[]> {
    return this.ranges(await this.#port.brokerNames(this.#topic));
  }

  /** Offsets of the current dead letters in each broker group, starting at `from`. */
  async ranges(
    brokerNames: readonly string[],
    from?: DeadLetterPlace,
  ): Promise<{ brokerName: string; offset: number; end: number }[]> {
    const wanted = brokerNames.filter((brokerName) => from === undefined || brokerName >= from.brokerName);
    const ranges = await Promise.all(
      wanted.map(async (brokerName) => {
        const range = await this.range(brokerName);
        const offset =
          brokerName === from?.brokerName
            ? Math.max(await this.shifted(from, range.offset), range.offset)
            : range.offset;
        return { brokerName, offset, end: range.end };
      }),
    );
    return ranges.filter(({ offset, end }) => offset < end);
  }

  /** `stored` is the number of letters in the range, without its gaps. */
  async range(brokerName: string): Promise<{ offset: number; end: number; stored: number }> {
    try {
      const request = { topic: dlqTopicOf(this.#group), queueId: 0, timeMs: 0, deletedFrom: 0 };
      const { minOffset, maxOffset, deleted = 0 } = await this.#port.ask(brokerName, Op.queueRange, request);
      return { offset: minOffset, end: maxOffset, stored: maxOffset - minOffset - deleted };
    } catch (error) {
      // This broker group has never had a dead letter of the consumer group.
      if (error instanceof LedgerError && error.code === 'TOPIC_NOT_FOUND') return { offset: 0, end: 0, stored: 0 };
      throw error;
    }
  }

  /** A boundary as the broker group numbers it now. One from before a shift of offsets lies below the first letter. */
  async shifted({ brokerName, offset }: DeadLetterPlace, minOffset: number): Promise<number> {
    if (offset >= minOffset) return offset;

    const request = { topic: dlqTopicOf(this.#group), queueId: 0, timeMs: 0, offset };
    return (await this.#port.ask(brokerName, Op.queueRange, request)).offset ?? offset;
  }

  /**
   * Goes back from `end` over most of a gap. All letters that were retried since an old one died can be one gap.
   * @param first offset of the broker group's first letter
   */
  async backOverGap(brokerName: string, first: number, end: number): Promise<number> {
    const queue = { topic: dlqTopicOf(this.#group), brokerName, queueId: 0 };
    const deletedLater = await countGapsFrom(this.#port, queue, end);

    let reached = end;
    for (let length = PAGE_DEAD_LETTERS; end - length >= first; length *= 2) {
      const deleted = (await countGapsFrom(this.#port, queue, end - length)) - deletedLater;
      if (deleted !== length) break;
      reached = end - length;
    }
    return reached;
  }

  async at(place: DeadLetterPlace): Promise<DeadLetter | null> {
    const { offset: first, end } = await this.range(place.brokerName);
    const offset = await this.shifted(place, first);
    // As a boundary, the place of a lost letter leads to another one.
    if (offset >= end || (offset !== place.offset && !(await this.#isStored(place)))) return null;

    for await (const letter of this.walk(place.brokerName, offset, offset + 1)) return letter;
    return null;
  }

  async #isStored({ brokerName, offset }: DeadLetterPlace): Promise<boolean> {
    try {
      await this.#port.ask(brokerName, Op.messageGet, { id: '', topic: dlqTopicOf(this.#group), queueId: 0, offset });
      return true;
    } catch (error) {
      if (error instanceof LedgerError && ['OFFSET_OUT_OF_RANGE', 'MESSAGE_NOT_FOUND'].includes(error.code))
        return false;
      throw error;
    }
  }

  async *walk(brokerName: string, from: number, to: number): AsyncGenerator<DeadLetter> {
    for await (const letters of this.#pages(brokerName, from, to)) yield* letters;
  }

  async *#pages(brokerName: string, from: number, to: number, reading: Reading = {}): AsyncGenerator<DeadLetter[]> {
    const { pageSize = PAGE_DEAD_LETTERS, isWanted = () => true, isOnlyCopied = false } = reading;
    for (let offset = from, end = to; offset < end;) {
      const { messages, isWhole, minOffset, nextOffset } = await this.#pull(brokerName, offset, pageSize);
      end = await this.shifted({ brokerName, offset: end }, minOffset);
      const { marks, reasons, deletedBefore, isOutdated } = await this.#marks(brokerName, messages, isOnlyCopied);
      if (isOutdated === true) continue;

      const letters: DeadLetter[] = [];
      for (const message of messages) {
        const mark = marks.get(message.offset);
        const isGone = mark?.replays === 0 || message.offset < deletedBefore;
        const letter = deadLetterOf(message, mark, reasons.get(message.offset));
        if (message.offset < end && !isGone && isWanted(letter)) letters.push(letter);
      }
      // A letter that is kept for long must not keep the rest of the answer alive.
      const needsAll = isOnlyCopied && isWhole && letters.length === messages.length;
      if (!needsAll) for (const { message } of letters) message.detach();

      yield letters;
      // The pull made no progress: the log was truncated, or there is no such offset.
      if (nextOffset <= offset) return;
      offset = nextOffset;
    }
  }

  async #pull(brokerName: string, offset: number, maxMessages: number): Promise<Pulled> {
    const queue = { topic: dlqTopicOf(this.#group), brokerName, queueId: 0 };
    const { batches, minOffset, nextOffset } = await pullBatches(this.#port, queue, offset, maxMessages);
    const messages: ReceivedMessage[] = [];
    let openedBytes = 0;
    let count = 0;
    for (const { bytes, baseOffset, logTimeMs, reference } of batches) {
      // Compressed bodies can be far larger than their answer.
      if (openedBytes > PULL_BYTES) return { messages, isWhole: false, minOffset, nextOffset: baseOffset };

      const batch = new ReceivedBatch(bytes, queue, baseOffset, logTimeMs, reference);
      for (let each = Math.max(baseOffset, offset); each < batch.endOffset; each++) messages.push(batch.at(each));
      openedBytes += batch.openedBytes;
      count += batch.count;
    }
    return { messages, isWhole: count === messages.length, minOffset, nextOffset };
  }

  async #marks(brokerName: string, messages: readonly ReceivedMessage[], withoutReasons: boolean): Promise<Notes> {
    const first = messages[0];
    const last = messages.at(-1);
    if (first === undefined || last === undefined) return { marks: new Map(), reasons: new Map(), deletedBefore: 0 };
    const request = {
      group: this.#group,
      from: first.offset,
      to: last.offset + 1,
      ...(withoutReasons && { withoutReasons }),
    };
    const answer = await this.#port.ask(brokerName, Op.deadLetterMarks, request);
    const { reasons = [], deletedBefore = 0, stored = Number.POSITIVE_INFINITY } = answer;
    const marks = new Map(answer.marks.map((mark) => [mark.offset, mark]));

    // A pull leaves out removed letters, although they may be stored. So neither side of the comparison counts them.
    const removed = answer.marks.filter(({ replays }) => replays === 0).length;
    const pulled = messages.filter(({ offset }) => marks.get(offset)?.replays !== 0).length;
    return {
      marks,
      reasons: new Map(reasons.map((reason) => [reason.offset, reason])),
      deletedBefore,
      isOutdated: stored - removed < pulled,
    };
  }
}

function deadLetterOf(message: ReceivedMessage, mark: Mark | undefined, why: Reason | undefined): DeadLetter {
  const { brokerName, offset, msgId, queue } = message;
  return {
    message,
    brokerName,
    offset,
    msgId,
    origin: message.origin ?? { ...queue, offset },
    attempts: message.reconsumeTimes,
    reason: why?.reason ?? null,
    member: why?.member ?? null,
    deadTimeMs: message.storeTimeMs,
    replays: mark?.replays ?? 0,
    lastReplayMs: mark?.lastReplayMs ?? null,
  };
}
