import { expect, test } from 'vitest';
import type { BusyKey } from '../../../src/client/admin/group-controls-types.ts';
import type { Interceptor } from '../../../src/client/admin/group-port.ts';
import { busyKeyCause, keysOfFairTopics } from '../../../src/dashboard/diagnosis/busiest-keys.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { FakeCluster, intercepted } from '../../tools/support/dashboard/fake-cluster.ts';

const LISTED = {
  key: 'ann@example.com',
  isKeyless: false,
  queueId: 0,
  offset: 0,
  waiting: 900,
  inProgress: 0,
  retrying: 0,
};
const BUSY: BusyKey = { ...LISTED, unfinished: 900, oldestAgeMs: null, heldBy: null, brokerName: 'a' };

test.each([
  [false, LISTED.key],
  [true, null],
])('a viewer who only reads (%s) gets the counts, and the key %s', async (isReadOnly, key) => {
  const fake = new FakeCluster();
  await fake.withTopic('hooks');
  const cluster = fake.port();
  const listed = { body: { keys: [LISTED], keyCount: 1, unread: 0 } };
  const intercept: Interceptor = async (request, send) =>
    request.op === Op.groupKeys ? (listed as never) : send(request);
  const limits = [{ topic: 'hooks', fair: true, inProgress: 0, reached: null }];
  const controls = { group: 'g', settings: {}, pause: null, limits, isUneven: false };
  const found = await keysOfFairTopics(
    sourcesOf(intercepted(cluster, intercept), { user: null, isReadOnly }),
    controls,
    () => 1_800,
  );
  expect(found).toMatchObject([
    { keyCount: 2, keys: ['a', 'b'].map((brokerName) => ({ key, brokerName, waiting: 900 })) },
  ]);
  expect(busyKeyCause(found, { lag: 1_800, oldestMs: 60_000 })?.includes(LISTED.key)).toBe(!isReadOnly);
});

test.each<[Partial<BusyKey>, number, number, RegExp | null]>([
  [
    {},
    1_000,
    0,
    /^The key "ann@example.com" has 900 unfinished jobs in hooks\. More workers .* other keys do not wait/,
  ],
  [{ heldBy: 'backOff', unfinished: 3 }, 3, 0, /It rests/],
  [{ retrying: 800 }, 1_000, 0, /Most wait for a retry/],
  [{ postponed: 800 }, 1_000, 0, /have postponed most/],
  [{}, 1_500, 600, /keys of 600 later jobs are not read/],
  [{ unfinished: 38, oldestAgeMs: 30_000 }, 42, 0, /has 38 unfinished jobs/],
  [{ oldestAgeMs: 200 }, 1_000, 0, null],
  [{}, 2_000, 0, null],
  [{ unfinished: 3 }, 3, 0, null],
  [{ key: null, isKeyless: true }, 1_000, 0, null],
])('a key with %o, of a lag of %i with %i unread, gives the cause %s', (row, lag, unread, cause) => {
  const found = busyKeyCause([{ topic: 'hooks', keys: [{ ...BUSY, ...row }], keyCount: 9, unread }], {
    lag,
    oldestMs: 60_000,
  });
  expect(found).toEqual(cause && expect.stringMatching(cause));
});
