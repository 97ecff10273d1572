import { expect, test } from 'vitest';
import { jobsNamed } from '../../../src/dashboard/search/named-jobs.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { FakeCluster } from '../../tools/support/dashboard/fake-cluster.ts';
import { fakePort } from '../../tools/support/fake-port.ts';

test.each([
  ['BAD_REQUEST', undefined],
  ['NO_ROUTE', 'NO_ROUTE'],
] as const)('a search whose look-up of a deduplication key gets %s has the failure %s', async (code, expected) => {
  const port = fakePort(['a'], () => Promise.reject(new LedgerError(code)));
  const sources = sourcesOf({ ...new FakeCluster().port(), port });
  expect((await jobsNamed(sources, 'orders', '4711')).failure?.code).toBe(expected);
});
