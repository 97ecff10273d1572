import { beforeEach, expect, test } from 'vitest';
import type { GatewayCluster } from '../../../../../src/gateway/rocketmq/cluster.ts';
import { Fields } from '../../../../../src/gateway/rocketmq/remoting/fields.ts';
import {
  committedOffsets,
  startOffset,
  type WantedStart,
  wantedStartOf,
} from '../../../../../src/gateway/rocketmq/remoting/start-offsets.ts';
import { FakeCluster } from '../../../../tools/support/dashboard/fake-cluster.ts';

const BROKER_GROUPS = ['a', 'b'];
const QUEUE_IDS = [0, 1];
const [FIRST, END] = [2, 40];
let fake: FakeCluster;
let cluster: GatewayCluster;

beforeEach(async () => {
  fake = new FakeCluster();
  await fake.withTopic('T', QUEUE_IDS.length);
  const route = { placement: BROKER_GROUPS.map((brokerName) => ({ brokerName, queues: QUEUE_IDS.length })) };
  cluster = {
    core: { ...fake.groups.port().core, router: { findToSend: async () => ({ route }) } },
  } as unknown as GatewayCluster;
});

/** A queue is old once its first message is deleted. */
function age(): void {
  for (const name of BROKER_GROUPS)
    for (const queue of fake.groups.broker(name).machine.topics.named('T')?.queues ?? []) queue.logBegins(FIRST);
}
const start = (wanted: WantedStart, brokerName = 'a', queueId = 0): Promise<number | null> =>
  startOffset(cluster, 'g', { topic: 'T', brokerName, queueId }, wanted);
const committed = async (): Promise<number[]> =>
  (
    await Promise.all(
      BROKER_GROUPS.map((brokerName) => committedOffsets(cluster, 'g', { topic: 'T', brokerName }, QUEUE_IDS)),
    )
  ).flat();

test('a new group reads a young queue from its first message, unless it begins at a time', async () => {
  expect([await start('end'), await start('unknown'), await start('time')]).toEqual([0, 0, null]);
});

test.each(['end', 'time', 'unknown'] as const)(
  'a group that has begun a topic gets all of an old queue that was added: %s',
  async (wanted) => {
    age();
    await fake.commit('g', 'T', 'a', 1, END);
    expect([await start(wanted, 'a'), await start(wanted, 'b')]).toEqual([FIRST, FIRST]);
  },
);

test('a new group begins at the end of all old queues at once, so that its next member takes none for an added one', async () => {
  age();
  expect(await start('end')).toBe(END);
  expect(await committed()).toEqual([END, END, END, END]);
  expect(await start('end', 'b', 1)).toBe(END);
});

test('only push consumers are believed that they begin at the end', async () => {
  age();
  const wanted = (consumeType: string): WantedStart =>
    wantedStartOf(new Fields({ consumeType, consumeFromWhere: 'CONSUME_FROM_LAST_OFFSET' }));
  expect(wanted('CONSUME_PASSIVELY')).toBe('end');
  expect(await start(wanted('CONSUME_ACTIVELY'))).toBeNull();
  expect(await committed()).toEqual([-1, -1, -1, -1]);
});

test('the client for C++ gives its start as numbers', () => {
  const wanted = (consumeType: number, consumeFromWhere: number): WantedStart =>
    wantedStartOf(new Fields({ consumeType, consumeFromWhere }));
  expect([wanted(1, 0), wanted(0, 0), wanted(1, 4), wanted(1, 5)]).toEqual(['end', 'unknown', 'unknown', 'time']);
});
