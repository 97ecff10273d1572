import { expect, test } from 'vitest';
import { mergePops } from '../../../../../src/client/admin/group-merge.ts';
import type { GroupDescription, GroupLagResponse } from '../../../../../src/protocol/operations/groups.ts';
import { POP_CONSUMER_SILENCE_MS } from '../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { consumerLags } from '../../../../../src/server/monitoring/consumer-lag.ts';
import { INVISIBLE_MS, offsetsOf, PopBroker } from '../../../../tools/support/pop-broker.ts';

const described = (broker: PopBroker): GroupDescription =>
  broker.ask(broker.session(), Op.groupDescribe, { group: 'g' });
const consumersOf = (broker: PopBroker): string[] => described(broker).pop?.consumers.map(({ kind }) => kind) ?? [];

/** The lag in the description, the backlog, the list of groups and the metrics. */
async function lags(broker: PopBroker): Promise<number[]> {
  const session = broker.session();
  const sum = ({ queues }: GroupDescription | GroupLagResponse): number =>
    queues.reduce((all, { lag }) => all + lag, 0);
  const backlog = await broker.answer<GroupLagResponse>(
    session,
    broker.request(session, Op.groupLag, { group: 'g', topic: '' }),
  );
  const [metric] = await consumerLags(broker.machine, broker.scheduler, broker.replica.logTimeMs());
  return [
    sum(described(broker)),
    sum(backlog),
    broker.ask(session, Op.groupList, {}).groups[0]?.lag ?? -1,
    metric?.messages ?? -1,
  ];
}

test('the lag leaves out acknowledged messages behind one that is not done', async () => {
  const broker = new PopBroker();
  broker.fill(20);
  const session = broker.session();
  const first = await broker.pop(session);
  broker.ack(session, first, offsetsOf(first).slice(1));
  broker.ack(session, await broker.pop(session));
  expect(await lags(broker)).toEqual([5, 5, 5, 5]);
  expect(described(broker).queues).toMatchObject([{ committedOffset: 0, doneAhead: 15 }]);
  broker.ack(session, first, [0]);
  expect(await lags(broker)).toEqual([4, 4, 4, 4]);
});

test('the lag includes the queues that no pop has reached yet', async () => {
  const broker = new PopBroker(3);
  for (const queueId of [0, 1, 2]) broker.fill(4, queueId);
  await broker.pop(broker.session(), { maxMessages: 1 });
  expect(await lags(broker)).toEqual([12, 12, 12, 12]);
});

test('a description counts the messages by their state, and says who has those in progress', async () => {
  const broker = new PopBroker();
  broker.fill(10);
  const [worker, gateway] = [broker.session(), broker.session()];
  const popped = await broker.pop(worker, { maxMessages: 4, consumer: { kind: 'handler' } });
  broker.ack(worker, popped, [0]);
  broker.change(worker, popped, 1, { state: 'failed', invisibleMs: 0 });
  broker.change(worker, popped, 2, { state: 'failed' });
  broker.pass(3_000);
  broker.change(worker, popped, 3, { state: 'working' });
  await broker.pop(gateway, { consumer: { kind: 'push', id: 'java@7', address: '10.0.0.7:4000' } });
  broker.pass(1_000);
  const { pop } = described(broker);
  expect(pop).toMatchObject({
    topics: [{ topic: 'T', waiting: 6, inProgress: 2, retrying: 1 }],
    consumers: [
      {
        consumer: worker.clientId,
        kind: 'handler',
        topics: ['T'],
        inProgress: 1,
        delivered: 4,
        acknowledged: 1,
        idleMs: 4_000,
      },
      { consumer: 'java@7', kind: 'push', address: '10.0.0.7:4000', inProgress: 1 },
    ],
    messages: [
      { offset: 3, consumer: worker.clientId, ageMs: 4_000, attempt: 1, visibleInMs: INVISIBLE_MS - 1_000 },
      { offset: 1, consumer: 'java@7', ageMs: 1_000, attempt: 2 },
    ],
  });
  const both = mergePops(['a', 'b'].map((brokerName) => ({ ...described(broker), brokerName })));
  expect(both).toMatchObject({ waiting: 12, inProgress: 4, consumers: [{ inProgress: 2 }, { inProgress: 2 }] });
  expect(both?.messages.map(({ offset }) => offset)).toEqual([3, 3, 1, 1]);
});

test('a postponed message waits, but is not ready and has no age until it is due', async () => {
  const broker = new PopBroker();
  const session = broker.session();
  const seen = async (): Promise<unknown[]> => {
    const request = broker.request(session, Op.groupLag, { group: 'g', topic: '' });
    const { logTimeMs, queues } = await broker.answer<GroupLagResponse>(session, request);
    const [metric] = await consumerLags(broker.machine, broker.scheduler, logTimeMs);
    const [topic] = described(broker).pop?.topics ?? [];
    return [
      topic?.waiting,
      [topic?.postponed ?? 0, queues[0]?.postponed ?? 0, metric?.invisible?.postponed],
      [queues[0]?.oldestTimeMs, metric?.oldestTimeMs].map((timeMs = 0) => Math.max(0, logTimeMs - timeMs)),
    ];
  };
  broker.fill(1);
  broker.change(session, await broker.pop(session), 0, { begun: false, invisibleMs: 60_000 });
  broker.pass(40_000);
  expect(await seen()).toEqual([1, [1, 1, 1], [0, 0]]);
  broker.fill(2);
  broker.pass(3_000);
  expect(await seen()).toEqual([3, [1, 1, 1], [3_000, 3_000]]);
  broker.pass(17_000);
  expect(await seen()).toEqual([3, [0, 0, 0], [60_000, 60_000]]);
});

test('a consumer is listed until it closes, its connection ends, or it has been silent for long', async () => {
  const broker = new PopBroker();
  broker.fill(1);
  const [closing, dying, gateway] = [broker.session(), broker.session(), broker.session()];
  await broker.pop(closing, { consumer: { kind: 'handler' } });
  await broker.pop(dying);
  await broker.pop(gateway, { consumer: { kind: 'simple', id: 'go@1' } });
  expect(broker.ask(gateway, Op.groupList, {}).groups).toMatchObject([{ members: 0, popConsumers: 3 }]);
  broker.ask(closing, Op.popEnd, { group: 'g', topic: 'T' });
  expect(consumersOf(broker)).toEqual(['manual', 'simple']);
  broker.kill(dying);
  expect(consumersOf(broker)).toEqual(['simple']);
  broker.pass(POP_CONSUMER_SILENCE_MS);
  expect(consumersOf(broker)).toEqual([]);
});

test('a description lists the oldest hundred messages in progress', async () => {
  const broker = new PopBroker();
  broker.fill(150);
  await broker.pop(broker.session(), { maxMessages: 150 });
  const { topics, messages } = described(broker).pop ?? {};
  expect([topics?.[0]?.inProgress, messages?.length, messages?.[0]?.offset]).toEqual([150, 100, 0]);
});
