import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { defineTopic } from '../../../../src/index.ts';
import { Op, type RequestBody } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

/** A consumer gets a queue of two messages from these owners. @returns what has happened to the second message */
async function takeOver(
  kind: string,
  owners: object,
  options: object,
  { minOffset = 0, pausedMs = 0, loopAfterMs = 0 } = {},
) {
  const group = new ScriptedGroup();
  const queues = [{ topic: 't', queueId: 0, committedOffset: 0, epoch: 1, ...owners }];
  group.assignment = { group: 'cg', member: '', epoch: 1, queues, revoking: [] };
  group.minOffset = minOffset;
  const client = group.client();
  const producer = client.producer();
  for (const tag of ['first', 'second']) void producer.send({ topic: 't', tag, body: JSON.stringify({ tag }) });
  await group.clock.run(50);
  const runs: object[] = [];
  const handler = ({ reconsumeTimes }: { reconsumeTimes: number }) =>
    void runs.push({ reconsumeTimes, committed: group.committed.get(0) });
  const consumer = client.consumer({
    group: 'cg',
    topic: 't',
    consumeFromWhere: 'first',
    onError: () => {},
    ...(kind === 'handler' && { handler }),
    ...options,
  });
  if (pausedMs > 0) {
    consumer.pause();
    group.clock.setTimer(pausedMs, () => consumer.resume());
  }
  void consumer.start().then(async () => {
    await new Promise<void>((resolve) => group.clock.setTimer(loopAfterMs, resolve));
    if (kind !== 'loop') return;
    for await (const message of consumer) {
      handler(message);
      await message.ack();
    }
  });
  await group.clock.run(15_000);
  const sentBack = group.requests.flatMap(({ op, body }) =>
    op === Op.sendBack ? (body as RequestBody<'sendBack'>).messages : [],
  );
  return { runs, isSentBack: sentBack.some(({ offset }) => offset === 1) };
}

describe.each(['handler', 'loop'])('with a %s', (kind) => {
  describe.each([
    ['died', { deadOwners: 3, isCause: true }],
    ['hung', { silentOwners: 3 }],
  ])('the message behind one at which owners %s is not blamed', (_, owners) => {
    // It begins at the committed offset, so it is blamed if it stops this owner, too.
    const unblamed = { runs: [{ reconsumeTimes: 0, committed: 1 }], isSentBack: false };

    test('if retention has deleted that one', async () => {
      expect(await takeOver(kind, owners, {}, { minOffset: 1 })).toEqual(unblamed);
    });

    test('if a filter leaves that one out', async () => {
      expect(await takeOver(kind, owners, { filter: 'second' })).toEqual(unblamed);
    });

    test.each([6_000, 12_000])(
      'if a filter leaves that one out, and the consumer begins after %i ms',
      async (pausedMs) => {
        expect(await takeOver(kind, owners, { filter: 'second' }, { pausedMs })).toEqual(unblamed);
      },
    );

    test('if a schema rejects that one', async () => {
      const topic = defineTopic('t', z.object({ tag: z.literal('second') }));
      expect(await takeOver(kind, owners, { topic })).toMatchObject({
        runs: [{ reconsumeTimes: 0 }],
        isSentBack: false,
      });
    });
  });
});

test('after two deaths, a loop that begins late still commits the first message before it gets the second', async () => {
  const { runs } = await takeOver('loop', { deadOwners: 2 }, {}, { loopAfterMs: 11_000 });
  expect(runs).toMatchObject([{ reconsumeTimes: 0 }, { reconsumeTimes: 0, committed: 1 }]);
});
