import { expect, test } from 'vitest';
import { configuredQueues } from '../../../../src/client/producing/selector.ts';
import type { GatewayCluster } from '../../../../src/gateway/rocketmq/cluster.ts';
import type { OutgoingMessage } from '../../../../src/gateway/rocketmq/message-fields.ts';
import { Senders } from '../../../../src/gateway/rocketmq/senders.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { SeededRandom } from '../../../tools/support/scripted-broker.ts';

test('the topics of a silent broker group do not take all memory of the gateway', async () => {
  const clock = new ManualClock();
  const topic = (name: string) => {
    const placement = [{ brokerName: name.split('-')[0] as string, queues: 1 }];
    const route = { topic: name, topicId: 1, version: 1, perm: 6, messageType: 'normal', placement } as const;
    return { route, queues: configuredQueues(route) };
  };
  const router = {
    topic,
    leader: () => null,
    finalDenial: null,
    suspect: () => undefined,
    onBrokerChange: () => () => true,
    onTopicChange: () => () => true,
  };
  const cluster = {
    core: { io: { clock, random: new SeededRandom() }, router, tracing: null },
    onClose: () => undefined,
  };
  const senders = new Senders();
  const body = new Uint8Array(4 * 1024 * 1024);
  const refusals = new Map<string, string>();
  const send = (name: string): void => {
    const outgoing = { message: { topic: name, body }, properties: [], isHalf: false } as unknown as OutgoingMessage;
    senders
      .send(cluster as unknown as GatewayCluster, outgoing)
      .catch(({ message }: Error) => refusals.set(name, message));
  };
  for (let i = 0; i < 70; i++) send(`silent-${i}`);
  send('other-0');
  await clock.run(0);
  expect(refusals.get('silent-69')).toMatch(/\d+ bytes wait for silent, and this gateway holds at most 268435456/);
  expect(refusals.has('other-0')).toBe(false);
});
