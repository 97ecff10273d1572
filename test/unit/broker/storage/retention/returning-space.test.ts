import { expect, test } from 'vitest';
import { ReturningSpace } from '../../../../../src/broker/storage/retention/returning-space.ts';

const LOG = { filesBegin: 100, endPosition: 1_050, segmentBytes: 100 };

test.each([
  ['a report from before the trim', 60, LOG, 330, 60],
  ['a report from just after it, before its files were deleted', 45, LOG, 330, 60],
  ['a later report', 20, LOG, 300, 60],
  ['a current measurement', 0, { ...LOG, endPosition: 1_001 }, 300, 60],
  ['files that the leader has not deleted either', 60, { ...LOG, filesBegin: 0 }, 300, 60],
  ['copies whose segment is being compressed', 0, { ...LOG, endPosition: 1_190 }, 300, 60],
  ['copies whose segment is compressed', 0, { ...LOG, endPosition: 1_200 }, 300, 100],
])('the space that sends can expect with %s', (_name, grownBytes, log, freeBytes, promisedBytes) => {
  const returning = new ReturningSpace();
  returning.record({ startPosition: 100, endPosition: 1_001, freedBytes: 30, expandedBytes: 40, madeMs: 0 });
  const volumes = {
    spaces: [{ freeBytes: 300, totalBytes: 1_000, grownBytes }],
    voters: 1,
    reserveBytes: 200,
    promisedBytes: 100,
  };
  expect(returning.addTo(volumes, log)).toMatchObject({ spaces: [{ freeBytes }], promisedBytes });
});

test.each([
  [30, 1_000, 330],
  [30, 2_000, 300],
  [300, 1_000, 400],
])(
  'a trim of %i bytes after which sends were refused for %i ms counts at most as a step',
  (freedBytes, ms, freeBytes) => {
    const returning = new ReturningSpace();
    returning.record({ startPosition: 100, endPosition: 1_001, freedBytes, expandedBytes: 0, madeMs: 0 });
    returning.sendsResume(ms, LOG.segmentBytes);
    const volumes = {
      spaces: [{ freeBytes: 300, totalBytes: 1_000, grownBytes: 49 }],
      voters: 1,
      reserveBytes: 200,
      promisedBytes: 0,
    };
    expect(returning.addTo(volumes, LOG).spaces).toMatchObject([{ freeBytes }]);
  },
);

test('copies that are being written count like finished ones, up to a segment in all', () => {
  const returning = new ReturningSpace();
  const volumes = { spaces: [], voters: 1, reserveBytes: 200, promisedBytes: 170 };
  returning.expandingBytes = 60;
  expect(returning.addTo(volumes, LOG).promisedBytes).toBe(110);

  returning.record({ startPosition: 100, endPosition: 1_001, freedBytes: 20, expandedBytes: 60, madeMs: 0 });
  expect(returning.addTo(volumes, LOG).promisedBytes).toBe(70);
});
