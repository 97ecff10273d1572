import { expect, onTestFinished, test, vi } from 'vitest';
import { JournalReader } from '../../../../../src/broker/jobs/events/journal-reader.ts';
import { JobJournal } from '../../../../../src/broker/jobs/events/state/journal.ts';
import type { Segments } from '../../../../../src/broker/storage/retention/state/segments.ts';
import { OpenFiles } from '../../../../../src/log/indexes/open-files.ts';
import { type JournalEvent, MAX_EVENTS } from '../../../../../src/protocol/operations/job-events.ts';
import type { AppliedEntry } from '../../../../../src/replica/types.ts';
import { DerivedStores } from '../../../../../src/server/storage/derived-files.ts';
import { tempDisk } from '../../../../tools/support/temp-disk.ts';

const PLACE = { group: 'g', topicId: 1, queueId: 0 };
const WHOLE_LOG = { segments: { startPosition: 0, deletedUntilMs: 0 } as Segments, logTimeMs: 0 };

/** A journal in real files. Each entry has the next position, and the next ms. */
async function openJournal() {
  const { disk, directory } = tempDisk();
  const sizes = { slots: 4_096, capacity: 16_384 };
  const stores = await DerivedStores.open(disk, directory, (what) => expect.unreachable(what), sizes);
  onTestFinished(() => stores.close());
  const journal = new JobJournal(stores);
  const reader = new JournalReader(stores, journal.ownerOf(PLACE.group, PLACE.topicId), WHOLE_LOG);

  let position = 0;
  const apply = (offset: number, ...types: JournalEvent[]): number => {
    position++;
    journal.begin({ position, logTimeMs: position } as AppliedEntry);
    for (const type of types) journal.add(type, PLACE, offset);
    journal.flush();
    return position;
  };
  return { reader, apply, flush: () => stores.flush(position + 1) };
}

/** The number of reads from the files. */
async function readsOf(work: () => Promise<unknown>): Promise<number> {
  using read = vi.spyOn(OpenFiles.prototype, 'read');
  await work();
  return read.mock.calls.length;
}

test('a job keeps all its events behind thousands of a neighbour, and a read may end amid an entry', async () => {
  const { reader, apply, flush } = await openJournal();
  apply(3, 'started');
  for (let i = 0; i < 5_000; i++) apply(4, 'lost', 'started');
  apply(3, 'finished');
  await flush();

  expect(await reader.ofJob(0, 3)).toMatchObject({
    facts: [{ type: 'started' }, { type: 'finished' }],
    isComplete: true,
  });
  expect((await reader.ofBlock(0, 3)).facts).toHaveLength(10_002);

  const { facts, isComplete } = await reader.ofJob(0, 4);
  expect([facts.length > MAX_EVENTS, facts.at(-1)?.position, isComplete]).toEqual([true, 5_001, false]);
});

test('the lines and the progress of a neighbour cost a job no reads', async () => {
  const { reader, apply, flush } = await openJournal();
  apply(3, 'started', 'log');
  for (let i = 0; i < 5_000; i++) apply(4, 'log', 'progress');
  await flush();

  expect(await readsOf(() => reader.ofJob(0, 3))).toBeLessThan(8);
  expect((await reader.ofJob(0, 3)).facts).toMatchObject([{ type: 'started' }]);
  expect((await reader.linesOf(0, 3, 0)).facts).toMatchObject([{ type: 'log', offset: 3 }]);
});

test('the jobs and the resets before a job cost it no reads', async () => {
  const { reader, apply, flush } = await openJournal();
  for (let offset = 0; offset < 64_000; offset++) apply(offset, 'started', offset % 8 === 0 ? 'reset' : 'finished');
  const fromMs = apply(64_000, 'started');
  apply(0, 'reset');
  await flush();

  const both = () => Promise.all([reader.ofJob(0, 64_000, fromMs), reader.resets(0, fromMs)]);
  expect(await readsOf(both)).toBeLessThan(12);
  expect(await both()).toMatchObject([{ facts: [{ type: 'started' }] }, { facts: [{ type: 'reset', offset: 0 }] }]);
});
