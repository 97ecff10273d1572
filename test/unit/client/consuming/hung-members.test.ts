import { describe, expect, test } from 'vitest';
import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import type { SendBackRequest } from '../../../../src/protocol/operations/retries.ts';
import { Op, type Requests } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

async function consumed(silentOwners: number, block: (group: ScriptedGroup) => void = () => {}) {
  const group = new ScriptedGroup();
  group.takesSendBacks = true;
  const queue = { topic: 't', queueId: 0, committedOffset: 0, epoch: 1, silentOwners };
  group.assignment = { group: 'cg', member: '', epoch: 1, queues: [queue], revoking: [] };
  const client = group.client();
  const producer = client.producer();
  for (const body of ['heavy', 'next']) void producer.send({ topic: 't', body });
  await group.clock.run(50);
  const seen: [string, number][] = [];
  const errors: string[] = [];
  const consumer = client.consumer({
    group: 'cg',
    topics: ['t'],
    handler: (message, context) => {
      seen.push([message.text(), context.reconsumeTimes]);
      block(group);
    },
    onError: (error) => errors.push(String(error)),
  });
  void consumer.start();
  await group.clock.run(300);
  const asked = group.requests
    .filter(({ op }) => op === Op.sendBack)
    .map(({ body }) => (body as SendBackRequest).messages);
  return { seen, errors, asked };
}

describe('a message at which members hung, as older brokers report it', () => {
  test.each([1, 2])('%i times: it loses no attempt, because it has not run alone', async (hangs) => {
    expect(await consumed(hangs)).toEqual({
      seen: [
        ['heavy', 0],
        ['next', 0],
      ],
      errors: [],
      asked: [],
    });
  });

  test('three times: it is sent back, and the queue goes on', async () => {
    const { seen, errors, asked } = await consumed(3);
    expect(seen).toEqual([['next', 0]]);
    expect(asked[0]).toEqual([{ offset: 0, delayLevel: 6, delayMs: 0, attempts: 3 }]);
    expect(errors[0]).toMatch('blocks it for longer than the session timeout');
  });

  test('the member that hung says so when it is back', async () => {
    let blocks = true;
    const { errors } = await consumed(0, (group) => {
      if (blocks) group.clock.block(12_000);
      blocks = false;
    });
    expect(errors[0]).toMatch('blocked the process for 12.0 s, longer than sessionTimeoutMs 10000');
  });
});

describe('the next owner of a queue at which members hung', () => {
  /** @returns for each message that began, the highest offset that had been committed by then */
  async function takeOver(silentOwners: number, count: number, options: Partial<ConsumerOptions> = {}) {
    const group = new ScriptedGroup();
    group.takesSendBacks = true;
    const queues = [{ topic: 't', queueId: 0, committedOffset: 0, epoch: 1, silentOwners }];
    group.assignment = { group: 'cg', member: '', epoch: 1, queues, revoking: [] };
    const client = group.client();
    void client.producer().sendBatch(Array.from({ length: count }, () => ({ topic: 't', body: 'x' })));
    await group.clock.run(50);
    const begun = new Map<number, number>();
    const begin = ({ offset }: ReceivedMessage): void => {
      const commit = group.requests.findLast(({ op }) => op === Op.offsetCommit)?.body as
        | Requests[typeof Op.offsetCommit]
        | undefined;
      begun.set(offset, commit?.offsets[0]?.offset ?? 0);
    };
    const consumer = (more: Partial<ConsumerOptions>) =>
      client.consumer({ group: 'cg', topics: ['t'], onError: () => {}, ...options, ...more });
    const loop = async (): Promise<void> => {
      for await (const message of consumer({})) {
        begin(message);
        await message.ack();
      }
    };
    return { group, begun, begin, consumer, loop };
  }

  test.each(['handler', 'loop'])(
    'commits before each of the first messages, so that the next hang names the right one (%s)',
    async (kind) => {
      const { group, begun, begin, consumer, loop } = await takeOver(2, 40);
      void (kind === 'loop' ? loop() : consumer({ handler: begin }).start());
      await group.clock.run(2_000);
      expect(begun.size).toBe(40);
      for (const [offset, committed] of begun) expect(committed).toBe(offset);
    },
  );

  test('sends the message back in a loop, too', async () => {
    const { group, begun, loop } = await takeOver(3, 2);
    void loop();
    await group.clock.run(300);
    expect([...begun.keys()]).toEqual([1]);
    expect(group.requests.filter(({ op }) => op === Op.sendBack)).toHaveLength(1);
  });

  test('skips nothing in an ordered loop', async () => {
    const { group, begun, loop } = await takeOver(3, 2, { ordered: true });
    void loop();
    await group.clock.run(62_000);
    expect([...begun.keys()]).toEqual([0, 1]);
  });
});
