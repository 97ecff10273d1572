/**
 * A flush or a sync passes over up to 100,000 queues that need no disk. A promise for each would stall the event loop.
 */
import { promiseHooks } from 'node:v8';
import { expect, test } from 'vitest';
import { NodeClock } from '../../../../src/io/node/clock.ts';
import { NodeRandom } from '../../../../src/io/node/random.ts';
import { ConsumeQueues } from '../../../../src/log/indexes/consume-queues.ts';
import { MemoryDisk } from '../../../tools/support/memory-disk.ts';

const QUEUES = 500;
const ENTRY_BYTES = 100;

/** Each queue has one unit that is not flushed, in the order of their ids. */
async function grown(): Promise<ConsumeQueues> {
  const disk = new MemoryDisk({ clock: new NodeClock(), random: new NodeRandom() });
  const queues = await ConsumeQueues.open({ disk, directory: '/queues', onDamage: () => undefined });
  for (let id = 0; id < QUEUES; id++) queues.queue('t', 1, id).append(0, id * ENTRY_BYTES, 1, ENTRY_BYTES, 1, 0);
  // Waits for the background work of the start.
  await queues.sync();
  return queues;
}

async function promisesOf(work: () => Promise<void>): Promise<number> {
  let count = 0;
  const stop = promiseHooks.onInit(() => void count++);
  await work().finally(() => stop());
  return count;
}

test('a flush skips queues whose entries are not durable, and a later one writes them', async () => {
  const queues = await grown();
  expect(await promisesOf(() => queues.flush(ENTRY_BYTES - 1))).toBeLessThan(QUEUES / 2);
  expect(queues.unflushedUnits).toBe(QUEUES);
  await queues.flush(ENTRY_BYTES);
  expect(queues.unflushedUnits).toBe(QUEUES - 1);
  await queues.flush(QUEUES * ENTRY_BYTES);
  expect(queues.unflushedUnits).toBe(0);
  await queues.close();
});

test('a sync skips the queues of a removed topic', async () => {
  const queues = await grown();
  await queues.flush(QUEUES * ENTRY_BYTES);
  queues.removeTopic('t');
  // Waits for the removal of the files.
  await queues.trimBefore(0);
  expect(await promisesOf(() => queues.sync())).toBeLessThan(QUEUES / 2);
  await queues.close();
});
