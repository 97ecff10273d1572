import { expect, test } from 'vitest';
import type { Cluster } from '../../../src/dashboard/cluster.ts';
import { messagesNamed } from '../../../src/dashboard/search/find-message.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { fakePort } from '../../tools/support/fake-port.ts';

test.each([
  ['BAD_REQUEST', undefined],
  ['NO_ROUTE', 'NO_ROUTE'],
] as const)('a search whose look-up of a deduplication key gets %s has the failure %s', async (code, expected) => {
  const cluster = { port: fakePort(['a'], () => Promise.reject(new LedgerError(code))) } as Cluster;
  expect((await messagesNamed(cluster, 'orders', '4711')).failure?.code).toBe(expected);
});
