import { LedgerError } from '../../../../protocol/errors.ts';
import type { EventRow } from '../../../../protocol/operations/job-events.ts';
import { compareSortKeys, type SortKey } from '../../../../protocol/operations/job-lists.ts';
import type { RequestBody, ResponseBody } from '../../../../protocol/operations.ts';
import type { QueueState, TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerStateMachine } from '../../../state/state-machine.ts';
import { DELETED_GROUPS } from '../../state/removed-jobs.ts';
import { type Fact, type JournalReader, sortKeyOfFact } from '../journal-reader.ts';
import { type EventParts, isRemovedAt, journalOf, MAX_TEXT_BYTES, sizeOf } from '../parts.ts';
import { EVERY_GROUP } from '../state/journal.ts';
import { EventTexts, plainEventOf } from '../texts.ts';
import { checkPlace, eventsLost } from './cursor-checks.ts';
import { JobNames } from './job-names.ts';
import { Walks } from './walks.ts';

const MAX_READ_MS = 1_000;
/**
 * These events are shown even if the id of their job is lost. Once retention has deleted a job's message, the id is
 * known only from an entry that repeats it, usually a delivery (`../former-places.ts`). But a job can be removed or
 * hastened without a delivery, and retention can delete an old job right afterwards. An error would then stop programs
 * that are only seconds behind with reading the events.
 */
const MAY_LACK_ID: ReadonlySet<Fact['type']> = new Set(['removed', 'hastened']);

type Request = RequestBody<'jobEvents'>;
type Read = Pick<ResponseBody<'jobEvents'>, 'events' | 'next' | 'isBehind'>;

/**
 * A *sort key* is a cursor in the events: [log time, position]. This one lies after the events of all applied entries,
 * and before those of all later ones.
 */
export const endOfLog = ({ logTimeMs, endPosition }: BrokerStateMachine): SortKey => [logTimeMs, endPosition];

const bytesOf = (rows: readonly EventRow[]): number =>
  rows.reduce((sum, row) => sum + sizeOf(row) + (row.tag?.length ?? 0), 0);

/**
 * Reads one page of a job queue's events for `../service.ts`, up to the end that the log had when the object was made.
 * The journal gives the events (`walks.ts`), and the log gives their jobs' ids (`job-names.ts`) and their texts.
 */
export class PageReader {
  readonly #parts: EventParts;
  readonly #request: Request;
  /** undefined: the topic is deleted, or has left this broker group. */
  readonly #topic: TopicState | undefined;
  readonly #journal: JournalReader;
  readonly #texts: EventTexts;
  readonly #names: JobNames;
  readonly #walks: Walks;
  readonly #end: SortKey;
  readonly #deadlineMs: number;

  constructor(parts: EventParts, request: Request, topicId: number) {
    const { clock, state } = parts.context;
    this.#parts = parts;
    this.#request = request;
    this.#topic = state.topics.withId(topicId);
    this.#journal = journalOf(parts, request.group, { id: topicId });
    this.#texts = new EventTexts(parts.entries);
    this.#names = new JobNames(parts, this.#journal, this.#texts);
    this.#walks = new Walks(this.#journal, journalOf(parts, EVERY_GROUP, { id: topicId }), state.logTimeMs);
    this.#end = endOfLog(state);
    this.#deadlineMs = clock.monotonicMs() + MAX_READ_MS;
  }

  /** @throws LedgerError OFFSET_OUT_OF_RANGE, NOT_READY, REPAIRING */
  async read(): Promise<Read> {
    const { after, latest } = this.#request;
    if (after === undefined)
      return { events: latest === undefined ? [] : await this.#latest(latest), next: this.#end, isBehind: false };

    const isAtEnd = compareSortKeys(after, this.#end) >= 0;
    const page = isAtEnd ? { events: [], next: after, isBehind: false } : await this.#after(after);
    await checkPlace(this.#parts.context.state, this.#journal.start(), after, this.#topic);
    return page;
  }

  async #after(after: SortKey): Promise<Read> {
    const { scheduler } = this.#parts.context;
    const events: EventRow[] = [];
    let bytes = 0;
    let next = after;

    for await (const { facts, upTo } of this.#walks.forwards(after[0] ?? 0)) {
      const readUpTo = next;
      for (const fact of facts) {
        if (!this.#isWanted(fact)) continue;
        const place = sortKeyOfFact(fact);
        if (compareSortKeys(place, readUpTo) <= 0) continue;

        // One entry can have two events with one sort key, and a cursor cannot lie between them.
        const isFull = events.length >= this.#request.limit || bytes > MAX_TEXT_BYTES || this.#isLate;
        if (isFull && events.length > 0 && compareSortKeys(place, next) > 0) return { events, next, isBehind: true };

        const rows = await this.#rowsOf(fact);
        if (rows === null && events.length > 0) return { events, next, isBehind: true };
        if (rows === null) throw this.#nameless(fact);

        events.push(...rows);
        bytes += bytesOf(rows);
        next = place;
        if (scheduler.shouldYield()) await scheduler.pause('request');
      }

      if (compareSortKeys(upTo, this.#end) >= 0) break;
      if (compareSortKeys(upTo, next) > 0) next = upTo;
      if (this.#isLate && next !== after) return { events, next, isBehind: true };
      if (scheduler.shouldYield()) await scheduler.pause('request');
    }
    return { events, next: this.#end, isBehind: false };
  }

  /**
   * The newest events that are found in time, oldest first. They are only for display, so an event whose job's id is
   * lost is left out, and is no error.
   */
  async #latest(count: number): Promise<EventRow[]> {
    const { scheduler } = this.#parts.context;
    let newest: Fact[] = [];
    for await (const steps of this.#walks.backwards()) {
      let ofPeriod: Fact[] = [];
      for await (const { facts } of steps) {
        ofPeriod = [...ofPeriod, ...facts.filter((fact) => this.#isWanted(fact))].slice(-count);
        if (scheduler.shouldYield()) await scheduler.pause('request');
      }

      newest = [...ofPeriod, ...newest].slice(-count);
      if (newest.length === count || this.#isLate) break;
    }

    const events: EventRow[] = [];
    let bytes = 0;
    for (const fact of newest.reverse()) {
      const rows = (await this.#rowsOf(fact)) ?? [];
      events.unshift(...rows);
      bytes += bytesOf(rows);
      if (events.length >= count || bytes > MAX_TEXT_BYTES) break;
    }
    return events.slice(-count);
  }

  get #isLate(): boolean {
    return this.#parts.context.clock.monotonicMs() >= this.#deadlineMs;
  }

  /** An entry that was applied during the read may have the same log time as `#end`, so the position decides. */
  #isWanted({ type, position }: Fact): boolean {
    return this.#request.types.includes(type) && position < (this.#end[1] as number);
  }

  /** @returns several rows for the lines of one note; null if the id of the job can no longer be told */
  async #rowsOf(fact: Fact): Promise<EventRow[] | null> {
    const { group } = this.#request;
    if (this.#topic === undefined) return null;
    if (fact.type === 'reset') return this.#texts.of(fact, false);

    const queue = fact.isDelayed ? null : (this.#topic.queues[fact.queueId] as QueueState);
    const naming = queue ? this.#names.inQueue(queue, fact.offset) : this.#names.delayed(fact.offset, fact.queueId);
    const name = await naming.catch(askAgainIfMoved);
    if (name === null) return MAY_LACK_ID.has(fact.type) ? this.#texts.of(fact, true) : null;

    const { msgId, tag, onlyGroup = group } = name;
    if (onlyGroup !== group) return [];

    // Only a marked queue has results. In any other, the entry of an acknowledgement adds nothing to the event.
    const isPlain = fact.type === 'finished' && !this.#parts.context.state.notes.isMarked(group, this.#topic.id);
    // The event of a delayed job leads to no offset, so it cannot tell whether the job was removed later.
    const isHidden = queue === null || name.isRemoved === true || (await this.#isRemoved(queue, fact));
    const rows = isPlain ? [plainEventOf(fact)] : await this.#texts.of(fact, isHidden);
    return rows.map((row) => Object.assign(row, tag === undefined || isHidden ? { msgId } : { msgId, tag }));
  }

  /** The removals of all deleted groups share a table, so only the journal tells which of them were this group's. */
  async #isRemoved(queue: QueueState, { offset, position }: Fact): Promise<boolean> {
    if (isRemovedAt(this.#parts, this.#request.group, queue, offset)) return true;
    if (!isRemovedAt(this.#parts, DELETED_GROUPS, queue, offset)) return false;

    const { facts } = await this.#journal.ofJob(queue.queueId, offset);
    return facts.some((later) => later.type === 'removed' && later.position >= position);
  }

  #nameless({ type, timeMs }: Fact): LedgerError {
    const deleted = this.#topic === undefined ? 'its part of the topic is deleted' : 'retention has deleted the job';
    const event = `the event "${type}" at ${new Date(timeMs).toISOString()}`;
    return eventsLost(this.#parts.context.state, `${event} was not read yet, and ${deleted}`);
  }
}

/**
 * A read of a job that retention has just relocated or deleted fails with OFFSET_OUT_OF_RANGE. The program that reads
 * the events would take that code for a lost cursor. So the code becomes NOT_READY, and the program asks again.
 */
function askAgainIfMoved(error: unknown): never {
  const isMoved = error instanceof LedgerError && error.code === 'OFFSET_OUT_OF_RANGE';
  throw isMoved ? new LedgerError('NOT_READY', error.detail) : error;
}
