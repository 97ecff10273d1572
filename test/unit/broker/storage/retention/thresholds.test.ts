import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  excessOfAny,
  excessOfDeciding,
  majorityFreeBytes,
  majorityUsedPercent,
  mustRefuseSends,
  stepRoomBytes,
  type Volumes,
} from '../../../../../src/broker/storage/retention/disk-rules.ts';
import { DISK_THRESHOLDS, RESERVE_LEFT } from '../../../../../src/broker/storage/retention/disk-thresholds.ts';
import { growthOf } from '../../../../../src/broker/storage/retention/relocation/copier.ts';
import { RESERVE_SEGMENTS } from '../../../../../src/log/segments/segment-store.ts';
import { MIN_SEGMENTS } from '../../../../../src/server/storage/reserve-watch.ts';

const RUNS = { numRuns: 2_000 };
const segmentBytes = fc.integer({ min: 16, max: 16_384 }).map((mib) => mib * 2 ** 20);
const segments = fc.oneof(fc.integer({ min: MIN_SEGMENTS, max: 12 }), fc.integer({ min: MIN_SEGMENTS, max: 10_000 }));
const percent = fc.integer({ min: 0, max: 100 });

/** A span is one segment, or up to a sixteenth of a long log. */
const largestSpan = (volume: number): number => Math.max(1, Math.floor(volume / 16));

/** 1 to 7 unequal disks, each used to any degree. A step may be due, or any copies may be under way. */
const volumes = fc
  .record({
    segmentBytes,
    disks: fc.array(fc.tuple(segments, percent, percent), { minLength: 1, maxLength: 7 }),
    promised: fc.integer({ min: 0, max: 40 }),
  })
  .map(
    ({ segmentBytes: bytes, disks, promised }): Volumes => ({
      spaces: disks.map(([size, used, grown]) => ({
        totalBytes: size * bytes,
        freeBytes: Math.floor(size * bytes * (1 - used / 100)),
        grownBytes: Math.floor((bytes * grown) / 50),
      })),
      voters: disks.length,
      reserveBytes: RESERVE_SEGMENTS * bytes,
      promisedBytes: Math.floor((promised * bytes) / 10),
    }),
  );

test('no stage of filling disks begins before an earlier one', async () => {
  await fc.assert(
    fc.property(volumes, fc.constantFrom(0, 2 ** 26, Number.POSITIVE_INFINITY), (given, growthBytes) => {
      const freeBytes = majorityFreeBytes(given);
      const stages = [
        excessOfAny(given, DISK_THRESHOLDS.cleaning) > 0,
        excessOfDeciding(given, DISK_THRESHOLDS.forced) > 0,
        mustRefuseSends(given, { refusesNow: false, canTrim: true, growthBytes }),
        ...Object.values(RESERVE_LEFT).map((share) => freeBytes < share * given.reserveBytes),
      ];
      expect(stages).toEqual(stages.toSorted((a, b) => Number(b) - Number(a)));
      if (stages[1] === true) expect(majorityUsedPercent(given)).toBeGreaterThan(DISK_THRESHOLDS.reporting);
    }),
    RUNS,
  );
});

test('every allowed volume has a whole span to delete before sends can be refused', async () => {
  await fc.assert(
    fc.property(segmentBytes, segments, (bytes, size) => {
      const [reserveBytes, spanBytes] = [RESERVE_SEGMENTS * bytes, largestSpan(size) * bytes];
      const promisedBytes = spanBytes - bytes;
      // The span, and the open segment with the space that is prepared ahead of it.
      const spaces = [{ totalBytes: size * bytes, freeBytes: size * bytes - spanBytes - bytes, grownBytes: 0 }];
      const facts = { refusesNow: true, canTrim: true, growthBytes: 0 };
      expect(mustRefuseSends({ spaces, voters: 1, reserveBytes, promisedBytes }, facts)).toBe(false);
    }),
    RUNS,
  );
});

test('while sends are taken during steps, the last step through half a volume of small messages still has room', async () => {
  await fc.assert(
    fc.property(
      segmentBytes,
      segments,
      percent,
      fc.integer({ min: 100, max: 1_000 }),
      (bytes, size, free, messageBytes) => {
        const [totalBytes, reserveBytes, promisedBytes] = [
          size * bytes,
          RESERVE_SEGMENTS * bytes,
          largestSpan(size) * bytes,
        ];
        const growthBytes = growthOf(totalBytes / 2 / (messageBytes + 400), totalBytes);
        const freeBytes = reserveBytes + promisedBytes + (totalBytes * free) / 500;
        const given = { spaces: [{ totalBytes, freeBytes, grownBytes: 0 }], voters: 1, reserveBytes, promisedBytes };
        fc.pre(!mustRefuseSends(given, { refusesNow: false, canTrim: true, growthBytes }));
        expect(stepRoomBytes(freeBytes - growthBytes, reserveBytes)).toBeGreaterThanOrEqual(promisedBytes);
      },
    ),
    RUNS,
  );
});

test('a burst that no plan has foreseen leaves room for all steps through half a volume', async () => {
  // A longer log has spans of several segments, for which the smallest messages leave no room.
  const sized = fc.oneof(
    fc.tuple(fc.integer({ min: MIN_SEGMENTS, max: 64 }), fc.constant(1), fc.integer({ min: 100, max: 10_000 })),
    segments.chain((size) =>
      fc.tuple(fc.constant(size), fc.constant(largestSpan(size)), fc.integer({ min: 1_200, max: 10_000 })),
    ),
  );
  await fc.assert(
    fc.property(segmentBytes, sized, percent, (bytes, [size, span, messageBytes], free) => {
      const [totalBytes, reserveBytes] = [size * bytes, RESERVE_SEGMENTS * bytes];
      const freeBytes = reserveBytes + ((totalBytes - reserveBytes) * free) / 500;
      const given = { spaces: [{ totalBytes, freeBytes, grownBytes: 0 }], voters: 1, reserveBytes, promisedBytes: 0 };
      const facts = { refusesNow: false, canTrim: true, growthBytes: Number.POSITIVE_INFINITY };
      fc.pre(!mustRefuseSends(given, facts));
      const growthBytes = growthOf(totalBytes / 2 / (messageBytes + 400), totalBytes);
      expect(stepRoomBytes(freeBytes - growthBytes, reserveBytes)).toBeGreaterThanOrEqual(span * bytes);
    }),
    RUNS,
  );
});

test('a replica that is far behind does not make roomy disks delete messages', () => {
  const spaces = [0, 0, 4_000].map((grownBytes) => ({ totalBytes: 1_000, freeBytes: 800, grownBytes }));
  expect(excessOfAny({ spaces, voters: 3, reserveBytes: 20, promisedBytes: 0 }, DISK_THRESHOLDS.cleaning)).toBe(0);
});
