import { expect, test } from 'vitest';
import type { Cluster } from '../../../src/dashboard/cluster.ts';
import type { Reader } from '../../../src/dashboard/readings/backlogs.ts';
import { GroupPositions } from '../../../src/dashboard/readings/group-positions.ts';
import { fakePort } from '../../tools/support/fake-port.ts';

test('gaps do not count among the messages that come first', async () => {
  const deleted = [1, 2, 3, 7];
  const askLeader = async (_name: string, _op: number, { deletedFrom }: { deletedFrom: number }) => ({
    body: { deleted: deleted.filter((offset) => offset >= deletedFrom).length },
  });
  const positions = new GroupPositions({ port: fakePort(['a'], askLeader as never) } as Cluster);
  const queue = { topic: 'jobs', brokerName: 'a', queueId: 0, maxOffset: 10, lag: 6, doneAhead: deleted.length };
  const reader = { group: 'g', queues: [queue] } as unknown as Reader;

  const found = await Promise.all([0, 4, 9].map((offset) => positions.of(reader, { ...queue, offset })));
  expect(found.map(({ before }) => before)).toEqual([0, 1, 5]);
});
