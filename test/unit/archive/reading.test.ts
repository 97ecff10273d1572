import { describe, expect, test } from 'vitest';
import { copyHistory } from '../../../src/archive/copy.ts';
import { History } from '../../../src/archive/history.ts';
import { parseKeys } from '../../../src/archive/keys.ts';
import type { Chunk } from '../../../src/archive/names.ts';
import { pruneBefore } from '../../../src/archive/prune.ts';
import { readAhead, shareOfChunk } from '../../../src/archive/read-ahead.ts';
import { LOG_BEGIN, readLog } from '../../../src/archive/read-log.ts';
import { planRestore } from '../../../src/archive/restore/plan.ts';
import { restorePoints, surveyOf } from '../../../src/archive/restore-points.ts';
import { verifyHistory } from '../../../src/archive/verify.ts';
import type { LogBoundary } from '../../../src/log/types.ts';
import { ArchivedLog, encrypted, KEY, PLACE, SEGMENT_BYTES } from '../../tools/support/archive/archived-log.ts';
import { MemoryStore } from '../../tools/support/memory-store.ts';

/** The indexes that were read, followed by the error's message if there was one. */
async function read(
  history: History,
  after: LogBoundary = LOG_BEGIN,
  lastIndex?: number,
): Promise<(number | string)[]> {
  const seen: (number | string)[] = [];
  try {
    for await (const groups of readLog(history, after, lastIndex))
      seen.push(...groups.map(({ header }) => header.firstIndex));
  } catch (error) {
    seen.push((error as Error).message);
  }
  return seen;
}

describe('reading an archived log', () => {
  test('overlapping chunks of several leaders give each group once', async () => {
    const log = new ArchivedLog();
    for (const [first, last] of [
      [1, 2],
      [1, 3],
      [2, 2],
      [3, 4],
      [5, 6],
      [6, 8],
    ] as const)
      await log.chunk(first, last);
    expect(await read(log.history)).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
  });

  test('begins at a head snapshot, and reads no chunk after the last entry that is wanted', async () => {
    const log = new ArchivedLog();
    await log.segment(1, 0);
    log.store.objects.set(log.nameOf(await log.segment(2, 0)), new Uint8Array(1));
    const { meta, state } = await log.history.snapshot(SEGMENT_BYTES);
    expect(Buffer.from(state).toString()).toBe('state 4');
    expect(await read(log.history, meta, 7)).toEqual([5, 6, 7, 8]);
  });

  test.for<[string, (bytes: Uint8Array, other: Uint8Array) => Uint8Array, string]>([
    ['a flipped bit', (bytes) => bytes.map((byte, at) => (at === 60 ? byte ^ 1 : byte)), 'is damaged or incomplete'],
    ['half an object', (bytes) => bytes.subarray(0, bytes.length >> 1), 'is damaged or incomplete'],
    ['an empty object', () => new Uint8Array(0), 'is incomplete, or was not written by LedgerMQ'],
    [
      'the content of another object',
      (_bytes, other) => other,
      'is damaged or incomplete, or was written under another name',
    ],
  ])('%s is refused by name, after the groups before it', async ([, change, cause]) => {
    const log = new ArchivedLog();
    const [first, second] = [log.nameOf(await log.chunk(1, 2)), log.nameOf(await log.chunk(3, 4))];
    const { objects } = log.store;
    objects.set(second, change(objects.get(second) as Uint8Array, objects.get(first) as Uint8Array));
    expect(await read(log.history)).toEqual([1, 2, expect.stringContaining(`${second} ${cause}`)]);
  });

  test('a missing chunk, one of another log and one of a newer release are refused', async () => {
    const log = new ArchivedLog();
    await log.chunk(1, 2);
    await log.chunk(4, 4);
    expect(await read(log.history)).toEqual([1, 2, expect.stringContaining('lacks the entries 3 to 3')]);
    const foreign = await new ArchivedLog('other').chunk(3, 3, 0, log.history);
    expect(await read(log.history)).toEqual([
      1,
      2,
      expect.stringContaining(`${log.nameOf(foreign)} does not continue entry 2`),
    ]);
    await log.store.delete(log.nameOf(foreign));
    await log.chunk(3, 3, 0, log.history, 99);
    expect(await read(log.history)).toEqual([1, 2, expect.stringContaining('needs feature level 99')]);
  });

  test('histories are found by their descriptions, and a damaged or lost one is named', async () => {
    const log = new ArchivedLog();
    await log.chunk(1, 1);
    await expect(History.find(log.store)).rejects.toThrow('history.json is missing');
    await log.history.putInfo();
    expect((await History.find(log.store)).map(({ place }) => place)).toEqual([PLACE]);
    expect(await History.find(log.store, { brokerName: 'b' })).toEqual([]);
    await log.store.put(`shop/a/${PLACE.name}/history.json`, Buffer.from('{"format":1'));
    await expect(History.find(log.store)).rejects.toThrow('history.json is damaged');
    await log.history.delete();
    expect(log.store.objects.size).toBe(0);
  });
});

describe('keys', () => {
  const NEW_KEY = 'n'.repeat(44);

  test('the first line encrypts, and every line decrypts', async () => {
    const store = new MemoryStore();
    await encrypted(store).put('old', Buffer.from('secret body'));
    expect(Buffer.from(store.objects.get('old') as Uint8Array).includes('secret')).toBe(false);
    const rotated = encrypted(store, `\uFEFF# since March\r\n ${NEW_KEY} \r\n\r\n${KEY}\r\n`);
    await rotated.put('new', Buffer.from('later'));
    expect(String(await rotated.get('old'))).toBe('secret body');
    expect(String(await encrypted(store, NEW_KEY).get('new'))).toBe('later');
    await expect(encrypted(store).get('new')).rejects.toThrow(
      /s3:\/\/memory\/new is encrypted with another key.*give a key file/,
    );
  });

  test('an object without encryption is accepted only on request', async () => {
    const store = new MemoryStore();
    await encrypted(store, 'none').put('open', Buffer.from('text'));
    await expect(encrypted(store).get('open')).rejects.toThrow('add the line none');
    expect(String(await encrypted(store, `${KEY}\nnone`).get('open'))).toBe('text');
  });

  test('a short key is refused with its line, and is not shown', () => {
    expect(() => parseKeys(Buffer.from(`${KEY}\nhunter2`), 'keys')).toThrow(
      /^keys, line 2: a key has 32 or more (?!.*hunter2)/,
    );
    expect(() => parseKeys(Buffer.from('\n'), 'keys')).toThrow('keys has no key');
  });
});

describe('restorable times', () => {
  test('after a gap they begin where the whole retained log is archived', async () => {
    const log = new ArchivedLog();
    for (const [segment, needed] of [
      [0, 0],
      [1, 0],
      [3, 2],
      [4, 3],
      [5, 4],
    ] as const)
      await log.segment(segment, needed);
    const starts: (number | null)[] = [];
    for await (const { start } of restorePoints(log.history))
      starts.push(start === null ? null : start / SEGMENT_BYTES);
    expect(starts).toEqual([0, 0, null, 3, 4]);
    expect((await surveyOf(log.history)).ranges).toEqual([
      { fromMs: 4_000, untilMs: 8_000 },
      { fromMs: 20_000, untilMs: 24_000 },
    ]);
  });

  test('a segment without a snapshot is restored from an earlier one', async () => {
    const log = new ArchivedLog();
    await log.segment(1, 1);
    await log.chunk(9, 12, 2);
    expect((await surveyOf(log.history)).newest?.start).toBe(SEGMENT_BYTES);
  });

  test('the status extends the range of an idle group, and reveals a lost end', async () => {
    const log = new ArchivedLog();
    await log.segment(0, 0);
    const last = await log.segment(1, 0);
    const status = {
      lastIndex: 8,
      endPosition: last.endPosition,
      completeUntilMs: 60_000,
      freshUntilMs: 1,
      term: 1,
      groups: [],
    };
    await log.history.putStatus(status);
    expect(await surveyOf(log.history)).toMatchObject({ ranges: [{ untilMs: 60_000 }], lacksEnd: false });
    await log.store.delete(log.nameOf(last));
    expect(await surveyOf(log.history)).toMatchObject({ ranges: [{ untilMs: 4_000 }], lacksEnd: true });
  });
});

test('without a status, a restore to the end does not stop silently at a hole', async () => {
  const log = new ArchivedLog();
  for (const segment of [0, 2]) await log.segment(segment, 0);
  await expect(planRestore(log.history, null)).rejects.toThrow('the end of the archive cannot be restored');
});

test('the newest status is that of the highest term, and pruning leaves it', async () => {
  const { history, store } = new ArchivedLog();
  const status = (term: number, lastIndex: number) => ({
    term,
    lastIndex,
    endPosition: 0,
    completeUntilMs: 0,
    freshUntilMs: 0,
    groups: [],
  });
  await history.putStatus(status(8, 1));
  await history.addStatus(status(10, 3), 999);
  await history.addStatus(status(10, 4), 1_000);
  await history.addStatus(status(9, 2), 4_000_000);
  await pruneBefore(history, 8_000_000);
  expect([await history.status(), store.objects.size]).toEqual([status(10, 4), 2]);
  await history.delete();
  expect(store.objects.size).toBe(0);
});

test.for([
  [4_096, 64],
  [12 * 2 ** 20, 4],
] as const)('chunks of %i bytes are read %i at a time', async ([endPosition, expected]) => {
  let begun = 0;
  await readAhead(
    Array<Chunk>(100).fill({ position: 0, endPosition } as Chunk),
    shareOfChunk,
    async () => begun++,
  ).next();
  expect(begun).toBe(expected);
});

describe('verify', () => {
  async function segments(count: number): Promise<ArchivedLog> {
    const log = new ArchivedLog();
    for (let segment = 0; segment < count; segment++) await log.segment(segment, segment);
    return log;
  }

  test('ignores what is pruned while it reads', async () => {
    const { history, store } = await segments(4);
    const prune = (): void => {
      for (const name of store.objects.keys())
        if (Number(name.split('/')[3]) < 2 * SEGMENT_BYTES) store.objects.delete(name);
    };
    expect((await verifyHistory(history, prune)).problems).toEqual([]);
  });

  test('accepts two copies in a locked bucket, but no loss beside the gap between them', async () => {
    const log = await segments(5);
    const locked = new MemoryStore();
    const put = locked.put.bind(locked);
    locked.put = (name, bytes) => (locked.objects.has(name) ? Promise.reject(new Error('locked')) : put(name, bytes));
    const copyAt = async (timeMs: number): Promise<History> =>
      copyHistory(log.history, (await planRestore(log.history, timeMs)).plan, encrypted(locked), () => undefined);
    await copyAt(4_000);
    const copy = await copyAt(20_000);
    expect(await verifyHistory(copy, () => undefined)).toMatchObject({
      problems: [],
      knownGaps: [expect.stringContaining('9 to 16')],
    });
    await copy.deleteSegment(SEGMENT_BYTES);
    expect((await verifyHistory(copy, () => undefined)).problems).toEqual([
      expect.stringMatching(/5 to 16.*are missing/),
    ]);
  });
});
