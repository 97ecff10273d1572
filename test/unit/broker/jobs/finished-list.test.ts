import { expect, test } from 'vitest';
import { JournalReader } from '../../../../src/broker/jobs/events/journal-reader.ts';
import { JobJournal } from '../../../../src/broker/jobs/events/state/journal.ts';
import type { Scope } from '../../../../src/broker/jobs/lists/candidates.ts';
import { finishedJobs } from '../../../../src/broker/jobs/lists/finished.ts';
import { compareSortKeys, type SortKey } from '../../../../src/protocol/operations/job-lists.ts';
import type { AppliedEntry } from '../../../../src/replica/types.ts';
import { MemoryIds } from '../../../tools/support/fake-stores.ts';

const SECOND_MS = 1_800_000_000_000;
const QUEUE = { group: 'g', topicId: 1, queueId: 0 };

/** A journal that a test writes itself. Its scheduler always asks for a pause. */
class Ends {
  readonly #store = new MemoryIds();
  readonly journal = new JobJournal(this.#store);
  readonly #state = { logTimeMs: 0, segments: { startPosition: 0, deletedUntilMs: 0 } };
  #position = 0;
  pauses = 0;

  /** Applies one entry. */
  finish(logTimeMs: number, offsets: Iterable<number>): void {
    this.#state.logTimeMs = logTimeMs;
    this.#position += 100;
    this.journal.begin({ position: this.#position, logTimeMs } as AppliedEntry);
    for (const offset of offsets) this.journal.add('finished', QUEUE, offset);
    this.journal.flush();
  }

  /** Deletes the entries so far, together with their part of the journal. */
  trim(): void {
    this.#store.journalStart = this.#position + 1;
    this.#state.segments = { startPosition: this.#position + 1, deletedUntilMs: this.#state.logTimeMs };
  }

  async *after(place: SortKey): AsyncGenerator<{ readonly place: SortKey; readonly offset?: number | null }> {
    const state = this.#state as never;
    const scheduler = { shouldYield: () => true, pause: () => void this.pauses++ };
    const journal = new JournalReader(this.#store, this.journal.ownerOf('g', 1), state);
    yield* finishedJobs({ context: { state, scheduler }, journal, topic: { queues: [] } } as unknown as Scope, place);
  }

  async offsetsAfter(place: SortKey): Promise<number[]> {
    return (await Array.fromAsync(this.after(place))).flatMap(({ offset }) => offset ?? []);
  }
}

test('a second with 100,000 ends is read in parts, and has each job once', async () => {
  const ends = new Ends();
  // The jobs of a block finish in four entries, so the second has 12,500 items.
  const offsets = Array.from({ length: 100_000 }, (_, offset) => offset);
  const entries = Map.groupBy(offsets, (offset) => 4 * Math.floor(offset / 1_000) + (offset % 4));
  for (const [entry, ofEntry] of entries) ends.finish(SECOND_MS + (entry >> 1), ofEntry);

  const steps = await Array.fromAsync(ends.after([]));
  const expected = [...entries.values()].flat().reverse();
  expect(steps.flatMap(({ offset }) => offset ?? []).join()).toBe(expected.join());
  expect(steps.every(({ place }, i) => compareSortKeys(steps[i - 1]?.place ?? [], place) < 0)).toBe(true);
  expect(ends.pauses).toBeGreaterThan(12_500 / 256);

  const [next] = await Array.fromAsync(ends.after(steps[99_997]?.place as SortKey));
  expect(next?.offset).toBe(expected[99_998]);
});

test('each place continues the list, also in a second that has two marks or has lost its mark', async () => {
  const ends = new Ends();
  ends.finish(SECOND_MS + 100, [0]);
  ends.trim();
  ends.finish(SECOND_MS + 100, [1]);
  ends.finish(SECOND_MS + 999, [2, 3]);
  ends.finish(SECOND_MS + 1_000, [4]);
  ends.finish(SECOND_MS + 1_500, [5]);
  // A restart writes a further mark.
  ends.journal.clear();
  ends.finish(SECOND_MS + 1_500, [6]);
  ends.finish(SECOND_MS + 90_000, [7]);

  const left = [7, 6, 5, 4, 3, 2, 1];
  expect(await ends.offsetsAfter([])).toEqual(left);
  for await (const { place, offset } of ends.after([])) {
    if (offset !== undefined) left.shift();
    expect(await ends.offsetsAfter(place)).toEqual(left);
  }
});
