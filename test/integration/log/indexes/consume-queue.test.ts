import { existsSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test } from 'vitest';
import { DiskError } from '../../../../src/io/disk.ts';
import { NodeDisk } from '../../../../src/io/node/disk.ts';
import {
  CONSUME_QUEUE_UNIT_BYTES,
  type ConsumeQueue,
  UnitBatch,
} from '../../../../src/log/indexes/consume-queue-types.ts';
import { ConsumeQueues, type ConsumeQueuesOptions } from '../../../../src/log/indexes/consume-queues.ts';
import { MAX_WINDOWS, WINDOW_UNITS } from '../../../../src/log/indexes/unit-windows.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { FakeClock } from '../../../tools/support/fake-clock.ts';
import { hookedDisk, spoiledDisk, tempDisk } from '../../../tools/support/temp-disk.ts';

const TOPIC = 'orders';
const UNIT = CONSUME_QUEUE_UNIT_BYTES;

/** An entry of a log of batches. Positions are dense, so that the log can be truncated at every entry. */
interface Entry {
  readonly queueId: number;
  readonly baseOffset: number;
  readonly position: number;
  readonly logTimeMs: number;
  readonly sizeBytes: number;
  readonly count: number;
  readonly tagBloom: number;
}

function makeLog(entries: number, queues = 1, seed = 7): Entry[] {
  const next = new Array<number>(queues).fill(0);
  let position = 4096;
  let state = seed;
  return Array.from({ length: entries }, (_, i) => {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 1;
    const queueId = state % queues;
    const count = 1 + (state % 5);
    const entry = {
      queueId,
      baseOffset: next[queueId] as number,
      position,
      logTimeMs: 1_000_000 + 10 * Math.floor(i / 3),
      sizeBytes: 200 + (state % 100),
      count,
      tagBloom: state >>> 3,
    };
    next[queueId] = (next[queueId] as number) + count;
    position += entry.sizeBytes;
    return entry;
  });
}

const endOf = (log: readonly Entry[]): number => {
  const last = log.at(-1);
  return last === undefined ? 0 : last.position + last.sizeBytes;
};

function apply(queues: ConsumeQueues, log: readonly Entry[], topicId = 1): void {
  for (const e of log) {
    queues
      .queue(TOPIC, topicId, e.queueId)
      .append(e.baseOffset, e.position, e.logTimeMs, e.sizeBytes, e.count, e.tagBloom);
  }
}

/** Reads all units from `fromOffset` on, in small steps. */
async function readAll(queue: ConsumeQueue, fromOffset = 0, step = 7, readsAhead = false): Promise<Entry[]> {
  const units = new UnitBatch(step);
  const all: Entry[] = [];
  for (let offset = fromOffset; ;) {
    const read = await queue.readUnits(offset, step, units, readsAhead);
    if (read === 0) return all;
    expect(read).toBe(units.length);
    for (let i = 0; i < read; i++) {
      all.push({
        queueId: queue.queueId,
        baseOffset: units.baseOffset[i] as number,
        position: units.position[i] as number,
        logTimeMs: units.logTimeMs[i] as number,
        sizeBytes: units.sizeBytes[i] as number,
        count: units.count[i] as number,
        tagBloom: units.tagBloom[i] as number,
      });
      offset = (units.baseOffset[i] as number) + (units.count[i] as number);
    }
  }
}

/** In the files of queue 0. A file's header counts as one. */
function unitsOnDisk(root: string): number {
  const directory = join(root, TOPIC, '0');
  return readdirSync(directory).reduce((sum, name) => sum + readFileSync(join(directory, name)).length / UNIT, 0);
}

function setup(more: Partial<ConsumeQueuesOptions> = {}): {
  open: (again?: Partial<ConsumeQueuesOptions>) => Promise<ConsumeQueues>;
  unread: (again?: Partial<ConsumeQueuesOptions>) => Promise<ConsumeQueues>;
  root: string;
  damage: string[];
} {
  const { disk, directory } = tempDisk();
  const root = join(directory, 'consumequeue');
  const damage: string[] = [];
  const options: ConsumeQueuesOptions = {
    disk,
    directory: root,
    unitsPerFile: 64,
    hotUnits: 16,
    maxOpenFiles: 3,
    onDamage: (topic, queueId) => damage.push(`${topic}/${queueId}`),
    ...more,
  };
  return {
    open: (again = {}) => ConsumeQueues.open({ ...options, ...again }),
    unread: (again = {}) => ConsumeQueues.unread({ ...options, ...again }),
    root,
    damage,
  };
}

describe('ConsumeQueue', () => {
  test('cold and hot reading give the same units, from every offset', async () => {
    const { open } = setup();
    const log = makeLog(300);
    const hot = await open({ hotUnits: 1000 });
    apply(hot, log);
    await hot.flush(endOf(log));
    const cold = await open();
    const queue = cold.queue(TOPIC, 1, 0);
    expect(queue.nextOffset).toBe(hot.queue(TOPIC, 1, 0).nextOffset);
    expect(await readAll(hot.queue(TOPIC, 1, 0))).toEqual(log);
    expect(await readAll(queue)).toEqual(log);
    const units = new UnitBatch(1);
    for (let offset = 0; offset < queue.nextOffset; offset++) {
      const holder = log.findLast((e) => e.baseOffset <= offset) as Entry;
      expect(await queue.readUnits(offset, 1, units)).toBe(1);
      expect(units.baseOffset[0]).toBe(holder.baseOffset);
      // Recent units are read synchronously, so that a pull is answered within the same turn.
      expect(hot.queue(TOPIC, 1, 0).readUnits(offset, 1, units)).toBe(1);
      expect(units.baseOffset[0]).toBe(holder.baseOffset);
    }
    expect(await queue.readUnits(queue.nextOffset, 1, units)).toBe(0);
  });

  test.each(['open', 'unread'] as const)(
    'crash, truncation and replay give the units of a queue that never fell (%s)',
    async (start) => {
      await fc.assert(
        fc.property(
          fc.integer({ min: 1, max: 250 }),
          fc.integer({ min: 1, max: 3 }),
          fc.array(fc.tuple(fc.double({ min: 0, max: 1, noNaN: true }), fc.double({ min: 0, max: 1, noNaN: true })), {
            minLength: 1,
            maxLength: 4,
          }),
          fc.nat(),
          async (entries, queueCount, crashes, seed) => {
            const { open, damage, [start]: openAgain } = setup();
            const log = makeLog(entries, queueCount, seed);
            let applied = 0;
            let store = await open();
            for (const [applyTo, cutAt] of crashes) {
              // Apply further, flush what is durable, crash (memory is gone), restore an older snapshot, replay.
              const to = Math.max(applied, Math.floor(applyTo * entries));
              apply(store, log.slice(applied, to));
              await store.flush(endOf(log.slice(0, to)) - 50);
              const flushedTo = Math.max(to - 1, 0);
              const snapshot = Math.floor(cutAt * flushedTo);
              store = await openAgain();
              await store.truncateFrom(snapshot === 0 ? 0 : endOf(log.slice(0, snapshot)));
              for (let queueId = 0; queueId < queueCount; queueId++) {
                const last = log.slice(0, snapshot).findLast((e) => e.queueId === queueId);
                const nextOffset = last === undefined ? 0 : last.baseOffset + last.count;
                expect(store.queue(TOPIC, 1, queueId).restore(0, nextOffset)).toBe(true);
              }
              applied = snapshot;
            }
            apply(store, log.slice(applied));
            for (let queueId = 0; queueId < queueCount; queueId++) {
              expect(await readAll(store.queue(TOPIC, 1, queueId))).toEqual(log.filter((e) => e.queueId === queueId));
            }
            expect(damage).toEqual([]);
          },
        ),
        { numRuns: 40 },
      );
    },
  );

  test('nothing is written past the durable end', async () => {
    const { open } = setup();
    const log = makeLog(10);
    const store = await open();
    apply(store, log);
    await store.flush((log[4] as Entry).position + (log[4] as Entry).sizeBytes - 1);
    expect(store.unflushedUnits).toBe(6);
    expect(await readAll((await open()).queue(TOPIC, 1, 0))).toEqual(log.slice(0, 4));
    await store.flush(endOf(log));
    expect(store.unflushedUnits).toBe(0);
    expect(await readAll((await open()).queue(TOPIC, 1, 0))).toEqual(log);
  });

  test('files that are missing are rebuilt by replay, and restore() says that they are', async () => {
    const { open, root } = setup();
    const log = makeLog(100);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    rmSync(root, { recursive: true });
    const lost = await open();
    const end = log.at(-1) as Entry;
    expect(lost.queue(TOPIC, 1, 0).restore(0, end.baseOffset + end.count)).toBe(false);
    await lost.truncateFrom(0);
    expect(lost.queue(TOPIC, 1, 0).restore(0, 0)).toBe(true);
    apply(lost, log);
    expect(await readAll(lost.queue(TOPIC, 1, 0))).toEqual(log);
  });

  test.each(['first', 'middle', 'last'])('a lost %s file is noticed', async (which) => {
    const { open, root } = setup();
    const log = makeLog(200);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    const files = readdirSync(join(root, TOPIC, '0')).sort();
    expect(files).toEqual([0, 1, 2, 3].map((i) => String(i * 64 * UNIT).padStart(20, '0')));
    rmSync(join(root, TOPIC, '0', files[which === 'first' ? 0 : which === 'middle' ? 1 : 3] as string));
    const end = log.at(-1) as Entry;
    expect((await open()).queue(TOPIC, 1, 0).restore(0, end.baseOffset + end.count)).toBe(false);
  });

  test('a torn last unit is as good as none', async () => {
    const { open, root } = setup();
    const log = makeLog(10);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    truncateSync(join(root, TOPIC, '0', '0'.repeat(20)), UNIT * 11 - 3);
    const again = await open();
    expect(await readAll(again.queue(TOPIC, 1, 0))).toEqual(log.slice(0, 9));
    apply(again, log.slice(9));
    await again.flush(endOf(log));
    expect(await readAll((await open()).queue(TOPIC, 1, 0))).toEqual(log);
  });

  test('a damaged unit is reported and never served', async () => {
    for (let field = 0; field < UNIT; field += 3) {
      const { open, root, damage } = setup();
      const log = makeLog(90);
      const store = await open();
      apply(store, log);
      await store.flush(endOf(log));
      // Damages an older file: the newest one is checked at start.
      const path = join(root, TOPIC, '0', '0'.repeat(20));
      const bytes = readFileSync(path);
      bytes[11 * UNIT + field] = (bytes[11 * UNIT + field] as number) ^ 0x10;
      writeFileSync(path, bytes);
      const again = await open();
      await expect(readAll(again.queue(TOPIC, 1, 0))).rejects.toThrow('INTERNAL');
      expect(damage).toEqual([`${TOPIC}/0`]);
      await again.close();
      // false: the next start rebuilds the queue from the log.
      const end = log.at(-1) as Entry;
      expect((await open()).queue(TOPIC, 1, 0).restore(0, end.baseOffset + end.count)).toBe(false);
    }
  });

  test('a damaged unit where the log is trimmed ends nothing', async () => {
    const { open, root, damage } = setup();
    const log = makeLog(200);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    const path = join(root, TOPIC, '0', readdirSync(join(root, TOPIC, '0')).sort()[1] as string);
    const bytes = readFileSync(path);
    bytes[UNIT + 9] = (bytes[UNIT + 9] as number) ^ 0x10;
    writeFileSync(path, bytes);
    const again = await open();
    await again.trimBefore((log[190] as Entry).position);
    expect(damage).toEqual([`${TOPIC}/0`]);
  });

  test.each([
    ['some', 180],
    ['all', 100],
  ])('an older snapshot can be restored after a trim has deleted %s of its units', async (_, older) => {
    const { open } = setup();
    const log = makeLog(201);
    const [start, middle, end] = [log[150], log[older], log[200]] as [Entry, Entry, Entry];
    const store = await open();
    apply(store, log.slice(0, 200));
    await store.flush(end.position);
    await store.trimBefore(start.position);

    const again = await open();
    const queue = again.queue(TOPIC, 1, 0);
    expect(queue.restore(0, end.baseOffset)).toBe(false);
    expect(queue.restore(start.baseOffset, end.baseOffset)).toBe(true);
    await again.truncateFrom(middle.position);
    expect(queue.restore(0, middle.baseOffset)).toBe(true);

    apply(again, log.slice(older, 200));
    await again.flush(end.position);
    expect(await readAll((await open()).queue(TOPIC, 1, 0), start.baseOffset)).toEqual(log.slice(150, 200));
  });

  test('a sector that cannot be read is damage like any other: the queue is rebuilt', async () => {
    const { open, root, damage } = setup();
    const log = makeLog(200);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    const names = readdirSync(join(root, TOPIC, '0')).sort();
    const oldest = join(root, TOPIC, '0', names[0] as string);
    const newest = join(root, TOPIC, '0', names.at(-1) as string);
    // The damaged file is not read at start.
    const reading = await open({ disk: spoiledDisk(new NodeDisk(), oldest, 30 * UNIT) });
    await expect(readAll(reading.queue(TOPIC, 1, 0))).rejects.toThrow('INTERNAL');
    expect(damage).toEqual([`${TOPIC}/0`]);
    const end = store.queue(TOPIC, 1, 0).nextOffset;
    const cut = await open({ disk: spoiledDisk(new NodeDisk(), newest, 3 * UNIT) });
    expect(cut.queue(TOPIC, 1, 0).restore(0, end)).toBe(false);
  });

  test('units lost by a crash of the machine are truncated at start, and replayed', async () => {
    const { open, root } = setup();
    const log = makeLog(30);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    const path = join(root, TOPIC, '0', '0'.repeat(20));
    const bytes = readFileSync(path);
    bytes.fill(0, 21 * UNIT, 24 * UNIT);
    writeFileSync(path, bytes);
    const again = await open();
    expect(await readAll(again.queue(TOPIC, 1, 0))).toEqual(log.slice(0, 20));
    const end = log[15] as Entry;
    await again.truncateFrom(end.position + end.sizeBytes);
    expect(again.queue(TOPIC, 1, 0).restore(0, end.baseOffset + end.count)).toBe(true);
    apply(again, log.slice(16));
    await again.flush(endOf(log));
    expect(await readAll((await open()).queue(TOPIC, 1, 0))).toEqual(log);
  });

  test('a damaged file header makes the queue count as lost', async () => {
    const { open, root } = setup();
    const log = makeLog(5);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    const path = join(root, TOPIC, '0', '0'.repeat(20));
    const bytes = readFileSync(path);
    bytes[9] = 77;
    writeFileSync(path, bytes);
    const again = await open();
    expect(existsSync(path)).toBe(false);
    expect(again.queue(TOPIC, 1, 0).restore(0, 3)).toBe(false);
  });

  test('units of a deleted and re-created topic are not those of the new one', async () => {
    const { open } = setup();
    const log = makeLog(40);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    const again = await open();
    expect(again.queue(TOPIC, 2, 0).nextOffset).toBe(0);
    apply(again, log.slice(0, 3), 2);
    await again.flush(endOf(log));
    const third = await open();
    expect(await readAll(third.queue(TOPIC, 2, 0))).toEqual(log.slice(0, 3));
    // Without a restart: the topic is deleted and created again under the same name before its files are removed.
    const old = third.queue(TOPIC, 2, 0);
    third.removeTopic(TOPIC);
    expect(await readAll(old)).toEqual([]);
    apply(third, log.slice(0, 5), 3);
    await third.flush(endOf(log));
    expect(await readAll((await open()).queue(TOPIC, 3, 0))).toEqual(log.slice(0, 5));
  });

  test('the queues of a deleted topic are empty at once, are forgotten over several turns, and are never written', async () => {
    const { open, root } = setup();
    let pauses = 0;
    const defer = (resume: () => void): void => {
      pauses++;
      setImmediate(resume);
    };
    const store = await open({ scheduler: countingScheduler({ defer }, 2_000) });
    for (let queueId = 0; queueId < 6_000; queueId++) store.queue(TOPIC, 1, queueId).append(0, 4_096, 1, 100, 1, 0);
    const last = store.queue(TOPIC, 1, 5_999);
    const flushed = store.flush(Number.POSITIVE_INFINITY);
    store.removeTopic(TOPIC);
    expect([last.readUnits(0, 1, new UnitBatch(1)), store.unflushedUnits]).toEqual([0, 0]);
    await flushed;
    expect(readdirSync(root)).toEqual([]);
    pauses = 0;
    const log = makeLog(5);
    apply(store, log, 2);
    await store.flush(endOf(log));
    expect(pauses).toBeGreaterThan(1);
    expect(await readAll((await open()).queue(TOPIC, 2, 0))).toEqual(log);
  });

  test('queues that the state does not have are removed', async () => {
    const { open, root } = setup();
    const log = makeLog(40, 3);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    const again = await open();
    again.queue(TOPIC, 1, 1);
    await again.dropUnclaimed();
    expect(readdirSync(join(root, TOPIC))).toEqual(['1']);
    const third = await open();
    await third.dropUnclaimed();
    expect(readdirSync(root)).toEqual([]);
  });

  test('a queue of which nothing is retained goes on at its offset', async () => {
    const { open } = setup();
    const log = makeLog(40);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    const again = await open();
    const queue = again.queue(TOPIC, 1, 0);
    expect(queue.restore(500, 500)).toBe(true);
    expect(queue.nextOffset).toBe(500);
    queue.append(500, endOf(log), 2_000_000, 100, 4, 0);
    expect((await readAll(queue, 0)).map((e) => e.baseOffset)).toEqual([500]);
    await again.flush(endOf(log) + 100);
    expect((await readAll((await open()).queue(TOPIC, 1, 0))).map((e) => e.baseOffset)).toEqual([500]);
  });

  test('append refuses a gap, a repetition and a step back in the log', async () => {
    const { open } = setup();
    const queue = (await open()).queue(TOPIC, 1, 0);
    queue.append(0, 100, 1, 50, 3, 0);
    expect(() => queue.append(4, 200, 1, 50, 1, 0)).toThrow('not 3');
    expect(() => queue.append(0, 200, 1, 50, 1, 0)).toThrow('not 3');
    expect(() => queue.append(3, 100, 1, 50, 1, 0)).toThrow('follow the log');
  });

  test('a queue that never fills a file keeps about its retained units on disk, and none when all are deleted', async () => {
    const { open, root } = setup();
    const [step, retained] = [50, 200];
    const whole = makeLog(2_010);
    const log = whole.slice(0, 2_000);
    const store = await open({ unitsPerFile: 65_536 });
    for (let end = step; end <= log.length; end += step) {
      apply(store, log.slice(end - step, end));
      await store.flush(endOf(log));
      await store.trimBefore((log[Math.max(0, end - retained)] as Entry).position);
      expect(unitsOnDisk(root)).toBeLessThan(3.5 * retained);
    }
    const minOffset = (log.at(-retained) as Entry).baseOffset;
    const nextOffset = (whole[log.length] as Entry).baseOffset;
    const restarted = (await open()).queue(TOPIC, 1, 0);
    expect(restarted.restore(minOffset, nextOffset)).toBe(true);
    expect(await readAll(restarted, minOffset)).toEqual(log.slice(-retained));

    const overtaken = readAll(store.queue(TOPIC, 1, 0), minOffset);
    await store.trimBefore(endOf(log));
    await overtaken;
    expect(unitsOnDisk(root)).toBe(0);
    apply(store, whole.slice(log.length));
    await store.flush(endOf(whole));
    for (const each of [store, await open()])
      expect(await readAll(each.queue(TOPIC, 1, 0), nextOffset)).toEqual(whole.slice(log.length));
  });

  test('a queue whose units are all written again before each trim, as those of relocated timers, keeps at most one dead copy', async () => {
    const { open, root } = setup({ unitsPerFile: 65_536 });
    const [timers, copies] = [200, 6];
    const log = makeLog(timers * copies);
    const store = await open();
    for (let from = 0; from < log.length; from += timers) {
      const copy = log.slice(from, from + timers);
      const [first, last] = [copy[0] as Entry, copy.at(-1) as Entry];
      apply(store, copy);
      await store.flush(endOf(copy));
      // The log begins between the two copies.
      await store.trimBefore(first.position - 1);
      expect(unitsOnDisk(root)).toBeLessThan(2.1 * timers);
      for (const queue of [store.queue(TOPIC, 1, 0), (await open()).queue(TOPIC, 1, 0)]) {
        expect(queue.restore(first.baseOffset, last.baseOffset + last.count)).toBe(true);
        expect(await readAll(queue, first.baseOffset)).toEqual(copy);
      }
    }
  });

  test('whole files before the log start go; the rest is served', async () => {
    const { open, root } = setup();
    const log = makeLog(300);
    const store = await open();
    apply(store, log);
    await store.flush(endOf(log));
    await store.trimBefore((log[200] as Entry).position);
    expect(readdirSync(join(root, TOPIC, '0')).length).toBe(2);
    const again = await open();
    const queue = again.queue(TOPIC, 1, 0);
    const min = (log[200] as Entry).baseOffset;
    const end = log.at(-1) as Entry;
    expect(queue.restore(min, end.baseOffset + end.count)).toBe(true);
    expect(await readAll(queue, min)).toEqual(log.slice(200));
    // A read from an offset before the first remaining unit starts with that unit.
    expect((await readAll(queue, 0))[0]).toEqual(log[192]);
    expect(await readAll(store.queue(TOPIC, 1, 0), min)).toEqual(log.slice(200));
  });

  test('first offset at a time, hot and cold', async () => {
    const { open } = setup();
    const log = makeLog(260);
    const hot = await open({ hotUnits: 1000 });
    apply(hot, log);
    await hot.flush(endOf(log));
    const cold = await open();
    apply(cold, []);
    for (const store of [hot, cold]) {
      const queue = store.queue(TOPIC, 1, 0);
      for (let timeMs = 999_990; timeMs <= 1_000_900; timeMs += 5) {
        const expected = log.find((e) => e.logTimeMs >= timeMs)?.baseOffset ?? queue.nextOffset;
        expect(await queue.offsetAtTime(timeMs)).toBe(expected);
      }
      queue.minOffset = 30;
      expect(await queue.offsetAtTime(0)).toBe(30);
    }
  });

  test('first offset at a position, also below minOffset; a recent one needs no read', async () => {
    const log = makeLog(260);
    const store = await setup().open({ hotUnits: 16 });
    for (const entry of log) {
      apply(store, [entry]);
      await store.flush(endOf([entry]));
    }
    const queue = store.queue(TOPIC, 1, 0);
    queue.minOffset = 30;

    for (const { position, baseOffset, count } of log) {
      expect(await queue.offsetAtPosition(position)).toBe(baseOffset);
      expect(await queue.offsetAtPosition(position + 1)).toBe(baseOffset + count);
    }
    await expect(queue.offsetAtPosition(0)).resolves.toBe(0);
    expect(queue.offsetAtPosition((log[258] as Entry).position)).toBe(log[258]?.baseOffset);
  });

  test('reading goes on while units are appended, flushed and evicted', async () => {
    const { open } = setup({ hotUnits: 16 });
    const log = makeLog(600);
    const store = await open();
    const queue = store.queue(TOPIC, 1, 0);
    const seen: Entry[] = [];
    const units = new UnitBatch(5);
    let offset = 0;
    for (let i = 0; i < log.length; i += 3) {
      apply(store, log.slice(i, i + 3));
      const flushed = store.flush(endOf(log.slice(0, i)));
      const read = await queue.readUnits(offset, 5, units);
      for (let row = 0; row < read; row++) {
        const entry = log.find((e) => e.baseOffset === units.baseOffset[row]) as Entry;
        seen.push(entry);
        expect(units.position[row]).toBe(entry.position);
        offset = entry.baseOffset + entry.count;
      }
      await flushed;
    }
    seen.push(...(await readAll(queue, offset)));
    expect(seen).toEqual(log);
  });

  test.each(['file.write', 'open', 'mkdir'])(
    'a full disk (%s) keeps the units in memory; the next flush writes them',
    async (failing) => {
      const { disk, directory } = tempDisk();
      let full = false;
      const fullDisk = hookedDisk(disk, (operation, path) => {
        if (full && operation === failing) throw new DiskError('ENOSPC', failing.replace('file.', ''), path);
      });
      const options = { disk: fullDisk, directory: join(directory, 'consumequeue'), onDamage: () => undefined };
      const store = await ConsumeQueues.open(options);
      const log = makeLog(5);
      apply(store, log);
      full = true;
      await expect(store.flush(endOf(log))).rejects.toThrow('ENOSPC');
      expect(await readAll(store.queue(TOPIC, 1, 0))).toEqual(log);
      await store.sync();
      full = false;
      await store.flush(endOf(log));
      await store.sync();
      await store.close();
      const again = await ConsumeQueues.open(options);
      expect(await readAll(again.queue(TOPIC, 1, 0))).toEqual(log);
    },
  );

  test("a failed write is the owner's to hear, and stays", async () => {
    const { disk, directory } = tempDisk();
    let failing = true;
    const failingDisk = hookedDisk(disk, (operation, path) => {
      if (failing && operation === 'file.write') throw new DiskError('EIO', 'write', path);
    });
    const store = await ConsumeQueues.open({
      disk: failingDisk,
      directory: join(directory, 'consumequeue'),
      onDamage: () => undefined,
    });
    const log = makeLog(5);
    apply(store, log);
    await expect(store.flush(endOf(log))).rejects.toThrow('EIO');
    failing = false;
    await expect(store.flush(endOf(log))).rejects.toThrow('EIO');
    expect(await readAll(store.queue(TOPIC, 1, 0))).toEqual(log);
  });

  test('a flush pauses between queues whose entries are not durable, and still writes those after them', async () => {
    const clock = new FakeClock();
    const store = await setup({ scheduler: countingScheduler(clock, 1_000) }).open();
    const WAITING = 9_000;
    for (let queueId = 1; queueId <= WAITING; queueId++)
      store.queue(TOPIC, 1, queueId).append(0, 8_192 + queueId, 1, 1, 1, 0);
    store.queue(TOPIC, 1, 0).append(0, 4_096, 1, 100, 1, 0);
    // Waits for the background work of the start.
    await store.sync();
    let pauses = 0;
    clock.afterTurn = () => pauses++;
    let isDone = false;
    const flushed = store.flush(8_192).finally(() => {
      isDone = true;
    });
    while (!isDone) {
      await nextTurn();
      clock.runDeferred();
    }
    await flushed;
    expect([pauses > 8, store.unflushedUnits]).toEqual([true, WAITING]);
    await store.close();
  });

  test('sync() syncs each written file and its directory once', async () => {
    const { disk, directory } = tempDisk();
    const synced: string[] = [];
    const watched = hookedDisk(disk, (operation, path) => {
      if (operation === 'file.sync' || operation === 'syncDirectory')
        synced.push(`${operation} ${path.slice(path.indexOf(TOPIC))}`);
    });
    const store = await ConsumeQueues.open({
      disk: watched,
      directory: join(directory, 'consumequeue'),
      onDamage: () => undefined,
    });
    const log = makeLog(5);
    apply(store, log);
    await store.flush(endOf(log));
    expect(synced).toEqual([]);
    await store.sync();
    expect(synced).toEqual([`file.sync ${TOPIC}/0/${'0'.repeat(20)}`, `syncDirectory ${TOPIC}/0`]);
    await store.sync();
    expect(synced.length).toBe(2);
    await store.close();
  });
});

describe('a start', () => {
  const QUEUES = 5;
  const log = makeLog(100, QUEUES);
  const of = (entries: readonly Entry[], queueId: number): Entry[] => entries.filter((e) => e.queueId === queueId);

  /**
   * Files with the units of the whole log, and queues that have not read them yet. `operations` lists their use of the
   * disk.
   */
  async function restarted(unitsPerFile = 64) {
    const { open, unread } = setup({ unitsPerFile, maxOpenFiles: QUEUES });
    const before = await open();
    apply(before, log);
    await before.flush(endOf(log));
    await before.close();
    const operations: string[] = [];
    const store = await unread({ disk: hookedDisk(new NodeDisk(), (operation) => void operations.push(operation)) });
    operations.length = 0;
    return { open, store, operations };
  }

  test('reads each file once, and changes none', async () => {
    const { store, operations } = await restarted();
    await store.truncateFrom(endOf(log.slice(0, 50)));
    expect(operations.filter((operation) => operation === 'file.read').length).toBe(QUEUES);
    expect(operations.filter((operation) => /truncate|remove|write/.test(operation))).toEqual([]);
    for (let id = 0; id < QUEUES; id++)
      expect(await readAll(store.queue(TOPIC, 1, id))).toEqual(of(log.slice(0, 50), id));
  });

  test('without a snapshot reads no file, and new units replace all old ones', async () => {
    const { open, store, operations } = await restarted();
    await store.truncateFrom(0);
    expect(operations.filter((operation) => /open|read/.test(operation))).toEqual([]);
    const other = makeLog(20, 2, 99);
    apply(store, other);
    await store.flush(endOf(other));
    const again = await open();
    for (let id = 0; id < QUEUES; id++) expect(await readAll(again.queue(TOPIC, 1, id))).toEqual(of(other, id));
  });

  test.each([
    ['flush', 64],
    ['flush', 4],
    ['truncateFrom', 64],
  ] as const)(
    'leaves no dropped unit on disk after the next %s, with %i units in a file',
    async (next, unitsPerFile) => {
      for (const entries of [1, 21, 50]) {
        const { open, store } = await restarted(unitsPerFile);
        const kept = log.slice(0, entries);
        await store.truncateFrom(endOf(kept));
        await store[next](endOf(log));
        await store.trimBefore(0);
        const again = await open();
        for (let id = 0; id < QUEUES; id++) expect(await readAll(again.queue(TOPIC, 1, id))).toEqual(of(kept, id));
      }
    },
  );

  test('finds the end in a file that takes several reads', async () => {
    const { open, unread } = setup({ unitsPerFile: 10_000 });
    const long = makeLog(9_000);
    const before = await open();
    apply(before, long);
    await before.flush(endOf(long));
    for (const entries of [4_094, 4_095, 4_096, 8_191, 9_000]) {
      const store = await unread();
      await store.truncateFrom(endOf(long.slice(0, entries)));
      const { baseOffset, count } = long[entries - 1] as Entry;
      expect(store.queue(TOPIC, 1, 0).restore(0, baseOffset + count)).toBe(true);
    }
  });
});

describe('reading ahead', () => {
  /** Queues that have all their units only in files. */
  async function stored(log: readonly Entry[], unitsPerFile = 65_536) {
    const { open } = setup({ unitsPerFile });
    const writer = await open();
    apply(writer, log);
    await writer.flush(endOf(log));
    await writer.close();
    const count = { reads: 0 };
    const queues = await open({
      disk: hookedDisk(new NodeDisk(), (name) => void (name === 'file.read' && count.reads++)),
    });
    onTestFinished(() => queues.close());
    return { queues, queue: queues.queue(TOPIC, 1, 0), count };
  }

  test('a consumer that uses a part of each read costs one read of the file for each window', async () => {
    const log = makeLog(3 * WINDOW_UNITS);
    const { queue, count } = await stored(log);
    const units = new UnitBatch(100);
    await queue.readUnits(0, 100, units, true);
    count.reads = 0;
    for (let i = 0; i < log.length; i += 20) {
      const { baseOffset, count: messages, position } = log[i] as Entry;
      expect(await queue.readUnits(baseOffset + messages - 1, 100, units, true)).toBe(Math.min(100, log.length - i));
      expect(units.position[0]).toBe(position);
    }
    expect(count.reads).toBe(3);
  });

  test('units that were trimmed or truncated are not served', async () => {
    const log = makeLog(200);
    const { queues, queue } = await stored(log, 64);
    expect(await readAll(queue, 0, 7, true)).toEqual(log);
    await queues.trimBefore(endOf(log.slice(0, 64)));
    expect(await readAll(queue, 0, 7, true)).toEqual(log.slice(64));
    await queues.truncateFrom(endOf(log.slice(0, 195)));
    const others = makeLog(300)
      .slice(195)
      .map((entry) => ({ ...entry, tagBloom: 1 }));
    for (const entry of others) {
      apply(queues, [entry]);
      await queues.flush(endOf([entry]));
    }
    expect(await readAll(queue, others[0]?.baseOffset, 2, true)).toEqual(others);
  });

  test('the windows of all queues share one bound', async () => {
    const log = makeLog(MAX_WINDOWS + 1).map((entry, queueId) => ({ ...entry, queueId, baseOffset: 0 }));
    const { queues, count } = await stored(log);
    const readsFor = async (queueId: number): Promise<number> => {
      count.reads = 0;
      await queues.queue(TOPIC, 1, queueId).readUnits(0, 1, new UnitBatch(1), true);
      return count.reads;
    };
    for (const { queueId } of log) await readsFor(queueId);
    expect(await readsFor(1)).toBe(0);
    expect(await readsFor(0)).toBeGreaterThan(0);
  });

  test('more queues than windows, which are read in rotation, do not displace all windows before their next use', async () => {
    const log = makeLog(2 * MAX_WINDOWS).map((entry, queueId) => ({ ...entry, queueId, baseOffset: 0 }));
    const { queues } = await stored(log);
    let fromWindows = 0;
    for (const { queueId } of [...log, ...log]) {
      const read = queues.queue(TOPIC, 1, queueId).readUnits(0, 1, new UnitBatch(1), true);
      if (typeof read === 'number') fromWindows++;
      expect(await read).toBe(1);
    }
    expect(fromWindows).toBeGreaterThan(0.8 * MAX_WINDOWS);
  });
});
