/**
 * # The history of one job
 *
 * `job-runs.ts` finds the places of the job, and reads their events from the journal. This file makes the answer of
 * them. It adds what the journal does not have: when the job was stored, which its message says, and the texts, which
 * lie in the log. The newest events are read first, so a long history costs no more than its answer holds.
 */
import { type EventRow, MAX_EVENTS } from '../../../protocol/operations/job-events.ts';
import type { ResponseBody } from '../../../protocol/operations.ts';
import { LogRanges } from '../../streams/pull/log-ranges.ts';
import { LetterReasons } from '../../streams/retries/letter-reasons.ts';
import type { Sighting } from '../trace.ts';
import type { JobRun, JobRuns } from './job-runs.ts';
import { type Fact, inOrder, type JournalReader } from './journal-reader.ts';
import { type EventParts, journalOf, MAX_TEXT_BYTES, sizeOf } from './parts.ts';
import { errorOf } from './texts.ts';

/** Builds the answer to `history()` of a job queue, for one job in one group. Use one object for one request. */
export class History {
  readonly #parts: EventParts;
  readonly #runs: JobRuns;
  readonly #group: string;
  readonly #journal: JournalReader;
  #isComplete: boolean;

  constructor(parts: EventParts, runs: JobRuns, group: string) {
    this.#parts = parts;
    this.#runs = runs;
    this.#group = group;
    this.#journal = journalOf(parts, group, runs.trace.topic);
    this.#isComplete = runs.trace.isComplete;
  }

  /** @param isRemoved as the job's state says @throws LedgerError REPAIRING */
  async read(isRemoved: boolean): Promise<ResponseBody<'jobHistory'>> {
    const { scheduler } = this.#parts.context;
    const runs = await this.#runs.of(this.#group);
    const isHidden = isRemoved || runs.some((run) => run.isRemoved);

    const events: EventRow[] = [];
    let bytes = 0;
    for await (const event of this.#newestFirst(runs, isHidden)) {
      bytes += sizeOf(event);
      if (events.length === MAX_EVENTS || bytes > MAX_TEXT_BYTES)
        return { events: events.reverse(), isComplete: false };
      events.push(event);
      if (scheduler.shouldYield()) await scheduler.pause('request');
    }

    // A trim can overtake the reads, so the journal's start is asked for after them.
    const { missingUntilMs } = this.#journal.start();
    const isWhole = ({ sighting, isComplete }: JobRun): boolean =>
      isComplete && (sighting?.timeMs ?? 0) > missingUntilMs;
    return { events: events.reverse(), isComplete: this.#isComplete && runs.every(isWhole) };
  }

  async *#newestFirst(runs: readonly JobRun[], isHidden: boolean): AsyncGenerator<EventRow> {
    const { heldBy, storedPosition } = this.#runs.trace;
    if (heldBy !== undefined && storedPosition >= 0)
      yield { type: 'added', timeMs: await this.#parts.entries.timeAt(storedPosition) };

    const letters = this.#lettersWithoutEvent(runs);
    for (const run of runs.toReversed()) {
      for (const fact of (await this.#factsOf(run, run === runs.at(-1), isHidden)).toReversed()) {
        yield* this.#deathsAfter(fact.timeMs, letters, isHidden);
        yield* (await this.#runs.texts.of(fact, isHidden)).toReversed();
      }
      yield* this.#deathsAfter(run.sinceMs, letters, isHidden);
      if (run.sighting !== undefined) yield beginningOf(run.sighting, run.sinceMs);
    }
    yield* this.#deathsAfter(0, letters, isHidden);
  }

  async #factsOf({ facts, queue, offset }: JobRun, isLast: boolean, isHidden: boolean): Promise<Fact[]> {
    // A removal also marks the earlier runs of its job.
    const shown = isLast ? facts : facts.filter(({ type }) => type !== 'removed');
    if (isHidden || offset === null || facts[0] === undefined) return shown;

    const lines = await this.#journal.linesOf(queue.queueId, offset, facts[0].timeMs);
    this.#isComplete &&= lines.isComplete;
    return inOrder([...shown, ...lines.facts]);
  }

  /**
   * The job's dead letters for which the journal has no event any more. A dead letter outlasts the events of its job,
   * and has the last error, so its event can be made from the letter itself.
   */
  #lettersWithoutEvent(runs: readonly JobRun[]): Sighting[] {
    const deaths = runs.flatMap(({ facts }) => facts.filter(({ type }) => type === 'deadLetter'));
    const known = new Set(deaths.map(({ timeMs }) => timeMs));
    const letters = this.#runs.lettersOf(this.#group).filter(({ timeMs }) => !known.has(timeMs));
    this.#isComplete &&= letters.length === 0;
    return letters;
  }

  /** Removes the letters that are later than `afterMs` from the end of `letters`, and yields their events. */
  async *#deathsAfter(afterMs: number, letters: Sighting[], isHidden: boolean): AsyncGenerator<EventRow> {
    const { context, reader } = this.#parts;
    while ((letters.at(-1)?.timeMs ?? 0) > afterMs) {
      const { offset, timeMs, attempts } = letters.pop() as Sighting & { offset: number };
      const reasons = new LetterReasons(context, new LogRanges(context, reader));
      const why = isHidden ? undefined : (await reasons.between(this.#group, offset, offset + 1)).get(offset);
      yield { type: 'deadLetter', timeMs, attempt: attempts, ...(why && errorOf(why)) };
    }
  }
}

function beginningOf({ isReplay, stored: { dueAtMs = 0 } }: Sighting, timeMs: number): EventRow {
  return { type: isReplay ? 'retried' : 'added', timeMs, ...(dueAtMs > timeMs && { dueAtMs }) };
}
