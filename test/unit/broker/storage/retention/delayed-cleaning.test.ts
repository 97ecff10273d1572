/**
 * Delayed messages are copied to the log's head, so they do not keep consumed segments on a disk that is more than 75 %
 * full.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Op } from '../../../../../src/protocol/operations.ts';
import { type Delay, delayed } from '../../../../tools/support/broker/timer-harness.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { CrowdedDisk, SEGMENT } from './crowded-disk.ts';

const HOUR = 3_600_000;
const DELAYS: [string, Delay][] = [
  ['a time', { delayMs: 2 * HOUR }],
  ['a level', { level: 18 }],
];

function send({ broker, session }: CrowdedDisk, delay: Delay, bodyBytes = 10): void {
  broker.sent(session, 'U', 0, delayed(delay, { idLow: 77, bodyBytes }));
}

async function deliver(disk: CrowdedDisk): Promise<void> {
  disk.broker.replica.passTime(2 * HOUR);
  // Deliveries sleep for 5 s at most, and the next check is later.
  disk.broker.clock.advance(5_000);
  await disk.settle();
}

/** The last byte of the messages in U. */
async function delivered(disk: CrowdedDisk): Promise<number | undefined> {
  const id = disk.broker.pull(disk.session, { topic: 'U' });
  await disk.settle();
  return disk.session.raws.get(id)?.at(-1);
}

test.each(DELAYS)('a message that waits for %s keeps no segment, and is delivered', async (_, delay) => {
  const disk = new CrowdedDisk();
  send(disk, delay);
  disk.fill(12);
  await disk.check();
  expect([disk.deletedSegments, await delivered(disk)]).toEqual([2, undefined]);
  await deliver(disk);
  expect([disk.broker.machine.topics.queue(2, 0)?.nextOffset, await delivered(disk)]).toEqual([1, 77]);
});

test.each(DELAYS)('a message that has waited for %s keeps no segment before that of its delivery', async (_, delay) => {
  const disk = new CrowdedDisk();
  await disk.check();
  send(disk, delay);
  disk.fill(12);
  await deliver(disk);
  expect(await delivered(disk)).toBe(77);
  disk.fill(8);
  await disk.check();
  expect([disk.deletedSegments, await delivered(disk)]).toEqual([2, 77]);
  disk.broker.machine.groups.setOffset('g', 2, 0, 1);
  await disk.check();
  expect(disk.deletedSegments).toBe(4);
});

test('a retry that is sent back again keeps its batch, although the send-back is not applied', async () => {
  const disk = new CrowdedDisk();
  const { broker, session } = disk;
  broker.sent(session, 'T', 0, makeBatch({ idLow: 77 }));
  const sendBack = (topic: string, delayMs: number): number => {
    const messages = [{ offset: 0, delayLevel: 0, delayMs, attempts: 1 }];
    return broker.request(session, Op.sendBack, {
      group: 'g',
      member: '',
      epoch: 0,
      topic,
      queueId: 0,
      maxReconsumeTimes: 16,
      messages,
    });
  };
  const pass = async (): Promise<void> => {
    broker.replica.passTime(100);
    broker.clock.advance(100);
    await disk.settle();
  };
  broker.machine.groups.setOffset('g', 1, 0, 0);
  sendBack('T', 50);
  await disk.settle();
  disk.fill(12);
  await pass();
  sendBack('%RETRY%g', 50);
  await nextTurn();
  expect(broker.replica.allApplied()).toBe(false);
  await disk.check();
  await pass();
  const id = broker.pull(session, { topic: '%RETRY%g', offset: 1 });
  await disk.settle();
  expect([disk.deletedSegments, session.raws.get(id)?.at(-1)]).toEqual([2, 77]);
});

/** Three segments of delayed messages follow the first one, and then consumed ones. */
function mostlyDelayed(disk: CrowdedDisk): void {
  disk.fill(4);
  for (let i = 0; i < 12; i++) send(disk, { delayMs: 100 * HOUR }, 14_000);
  disk.fill(4);
}

test('segments before those that are mostly delayed messages are deleted', async () => {
  const disk = new CrowdedDisk();
  mostlyDelayed(disk);
  for (let i = 0; i < 2; i++) await disk.check();
  expect([disk.deletedSegments, disk.broker.broker.gauges.relocatedBytes]).toEqual([1, 0]);
});

test('consumed segments that would need too many copies do not keep a segment that is due', async () => {
  const disk = new CrowdedDisk();
  send(disk, { delayMs: 100 * HOUR });
  mostlyDelayed(disk);
  await disk.check();
  expect(disk.deletedSegments).toBe(0);
  // Without a reserve, the room for copying the first segment counts as used.
  disk.space.freeBytes = 15_000_000 + SEGMENT - 1;
  await disk.check();
  expect(disk.deletedSegments).toBe(1);
});
