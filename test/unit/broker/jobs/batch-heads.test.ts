import { expect, test } from 'vitest';
import { writeU32, writeU53 } from '../../../../src/base/bytes.ts';
import { BatchHeads, MAX_HEAD_BYTES } from '../../../../src/broker/jobs/batch-heads.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../../src/log/layout.ts';
import { Batch, unitAt } from '../../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../../src/replica/types.ts';

const JOBS = 10;
const BODIES_BYTES = 2_000;
const idOf = (low: number) => ({ high: new Uint8Array(8), low });

/** A log with the same batch at each position. It has the ids from 100 on. */
function sceneOf({ propertiesBytes = 50, isRelocated = false, isHot = false } = {}) {
  const headBytes = unitAt(ENTRY_HEADER_BYTES, JOBS) + propertiesBytes;
  const entry = new Uint8Array(headBytes + BODIES_BYTES);
  entry[Entry.type] = isRelocated ? EntryType.relocated : EntryType.batch;
  writeU32(entry, ENTRY_HEADER_BYTES + Batch.count, JOBS);
  writeU53(entry, ENTRY_HEADER_BYTES + Batch.idLow, 100);
  writeU32(entry, ENTRY_HEADER_BYTES + Batch.propertiesBytes, propertiesBytes);

  const log = { start: 0, reads: [] as number[] };
  const heads = new BatchHeads({
    context: { replica: { readHot: () => (isHot ? entry : null) }, state: { startPosition: () => log.start } },
    entries: {
      async at(position) {
        log.reads.push(position);
        return entry;
      },
    },
  });
  return { heads, log, headBytes };
}

test('a batch is read once, and its bodies are not kept', async () => {
  const { heads, log, headBytes } = sceneOf();
  await heads.at(1);
  expect((await heads.at(1))?.buffer.byteLength).toBe(headBytes);
  expect(log.reads).toEqual([1]);
});

test('a batch that retention has deleted is not found in the cache', async () => {
  const { heads, log } = sceneOf();
  await heads.at(1);
  log.start = 2;
  expect(await heads.at(1)).toBeNull();
});

test('a moved copy is read each time', async () => {
  const { heads, log } = sceneOf({ isRelocated: true });
  await heads.at(1);
  await heads.at(1);
  expect(log.reads).toEqual([1, 1]);
});

test('the heads stay within their limit', async () => {
  const { heads, log } = sceneOf({ propertiesBytes: MAX_HEAD_BYTES / 3 });
  for (const position of [1, 2, 1, 3, 1]) await heads.at(position);
  expect(log.reads).toEqual([1, 2, 3, 1]);
});

test('a neighbour is ruled out once its header is in memory', async () => {
  const { heads } = sceneOf();
  expect(heads.mayHave(1, idOf(110))).toBe(true);
  await heads.at(1);
  expect([109, 110].map((low) => heads.mayHave(1, idOf(low)))).toEqual([true, false]);

  const hot = sceneOf({ isHot: true }).heads;
  expect([109, 110].map((low) => hot.mayHave(1, idOf(low)))).toEqual([true, false]);
});
