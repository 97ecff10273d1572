import { expect, test } from 'vitest';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import type { AssignedQueue } from '../../../../src/protocol/operations/groups.ts';
import { Op, type RequestBody } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const HANDLER_MS = 100;

/** A consumer gets two queues of `count` messages each. */
async function takeOver(
  deaths: readonly Partial<AssignedQueue>[],
  count: number,
  options: Partial<ConsumerOptions> = {},
) {
  const group = new ScriptedGroup();
  group.queues = 2;
  const queues = deaths.map((died, queueId) => ({ topic: 't', queueId, committedOffset: 0, epoch: 1, ...died }));
  group.assignment = { group: 'cg', member: '', epoch: 1, queues, revoking: [] };
  const client = group.client();
  const producer = client.producer();
  for (let i = 0; i < 2 * count; i++)
    void producer.send({ topic: 't', body: 'x', queue: { topic: 't', brokerName: 'g', queueId: i % 2 } });
  await group.clock.run(50);
  const bodiesOf = <T>(op: number): T[] =>
    group.requests.filter((request) => request.op === op).map(({ body }) => body as T);
  /** Each message that began; `alone`: the broker had been told of it last, and no other handler ran. */
  const begun: string[] = [];
  let running = 0;
  const handler: ConsumerOptions['handler'] = async ({ queueId, offset }) => {
    const reported = bodiesOf<RequestBody<'groupIsolate'>>(Op.groupIsolate).at(-1);
    const isAlone = running++ === 0 && reported?.queueId === queueId && reported.offset === offset;
    begun.push(`${queueId}/${offset}${isAlone ? ' alone' : ''}`);
    await new Promise<void>((resolve) => group.clock.setTimer(HANDLER_MS, resolve));
    running--;
  };
  const consumer = client.consumer({ group: 'cg', topics: ['t'], handler, onError: () => {}, ...options });
  void consumer.start();
  return {
    clock: group.clock,
    consumer,
    begun,
    withdrawn: () =>
      bodiesOf<RequestBody<'groupIsolate'>>(Op.groupIsolate).flatMap(({ queueId, isOver }) => (isOver ? queueId : [])),
    reports: () => bodiesOf(Op.groupIsolate).length,
    sentBack: () => bodiesOf<RequestBody<'sendBack'>>(Op.sendBack),
  };
}

test('after one death, the next owner runs as usual', async () => {
  const { clock, begun } = await takeOver([{ deadOwners: 1 }, { deadOwners: 1 }], 2);
  await clock.run(HANDLER_MS);
  expect(begun.toSorted((a, b) => a.localeCompare(b))).toEqual(['0/0', '0/1', '1/0', '1/1']);
});

test.each([false, true])('after two deaths, each message is reported and runs alone (ordered: %s)', async (ordered) => {
  const { clock, begun } = await takeOver([{ deadOwners: 2 }, { deadOwners: 2 }], 2, { ordered });
  await clock.run(2_000);
  expect(begun.toSorted((a, b) => a.localeCompare(b))).toEqual(['0/0 alone', '0/1 alone', '1/0 alone', '1/1 alone']);
});

test('a suspect runs alone after a single death', async () => {
  const { clock, begun } = await takeOver([{ deadOwners: 1, isSuspect: true }, {}], 1, { ordered: true });
  await clock.run(2_000);
  expect(begun).toEqual(['0/0 alone', '1/0']);
});

test('other queues wait until the suspect has no more messages', async () => {
  const { clock, begun } = await takeOver([{ deadOwners: 2 }, {}], 2);
  await clock.run(2_000);
  expect(begun).toEqual(['0/0 alone', '0/1 alone', '1/0', '1/1']);
});

test('an isolation ends after ten seconds', async () => {
  const { clock, begun } = await takeOver([{ deadOwners: 2 }, {}], 150);
  await clock.run(9_000);
  expect(begun.every((name) => name.endsWith('alone'))).toBe(true);
  await clock.run(3_000);
  expect(begun).toHaveLength(300);
});

test('the message that was the cause is given up without running', async () => {
  const { clock, begun, sentBack } = await takeOver([{ deadOwners: 3, isCause: true }, {}], 2, { maxAttempts: 3 });
  await clock.run(2_000);
  expect(sentBack()).toMatchObject([
    { queueId: 0, reason: 'its consumer died', messages: [{ offset: 0, attempts: 3 }] },
  ]);
  expect(begun.filter((name) => name.startsWith('0/0'))).toEqual([]);
});

test('in order, its queue waits for a minute while the others continue', async () => {
  const { clock, begun } = await takeOver([{ deadOwners: 3, isCause: true }, {}], 2, { ordered: true });
  await clock.run(50_000);
  expect(begun).toEqual(['1/0', '1/1']);
  await clock.run(15_000);
  expect(begun.slice(2).map((name) => name.slice(0, 3))).toEqual(['0/0', '0/1']);
});

test('a suspect waits for the handlers that run already', async () => {
  const { clock, begun } = await takeOver([{}, { deadOwners: 2 }], 1);
  await clock.run(2_000);
  expect(begun).toEqual(['0/0', '1/0 alone']);
});

test('a paused consumer reports no message, and runs the suspects alone when it resumes', async () => {
  const { clock, consumer, begun, reports } = await takeOver([{ deadOwners: 2 }, {}], 2);
  consumer.pause();
  await clock.run(30_000);
  expect(reports()).toBe(0);

  consumer.resume();
  await clock.run(2_000);
  expect(begun.filter((name) => name.startsWith('0'))).toEqual(['0/0 alone', '0/1 alone']);
});

test.each(['a pause', 'the rate limit'])('a message that must wait for %s is not reported', async (cause) => {
  const { clock, consumer, begun, reports } = await takeOver([{ deadOwners: 2 }, {}], 2, {
    maxMessagesPerSecond: cause === 'a pause' ? 0 : 0.1,
  });
  await clock.run(HANDLER_MS / 2);
  if (cause === 'a pause') consumer.pause();
  await clock.run(5_000);
  expect([begun, reports()]).toEqual([['0/0 alone'], 1]);
});

test('a message that waits for its retry is no longer reported, and does not start while another one runs alone', async () => {
  const calls: number[] = [];
  const slow = Promise.withResolvers<void>();
  const handler: ConsumerOptions['handler'] = ({ queueId }) =>
    calls.push(queueId) && (queueId === 0 ? 'FAILURE' : slow.promise);
  const { clock, withdrawn } = await takeOver([{ deadOwners: 2 }, { deadOwners: 2 }], 1, { ordered: true, handler });
  await clock.run(5_000);
  expect(calls).toEqual([0, 1]);
  expect(withdrawn()).toEqual([0]);

  slow.resolve();
  await clock.run(500);
  expect(calls).toEqual([0, 1, 0]);
});

test.each([
  [2, 20_000],
  [4, 80_000],
])('after %i deaths, a handler that never ends stops the other queues for %i ms', async (deadOwners, waitMs) => {
  const calls: number[] = [];
  const handler: ConsumerOptions['handler'] = ({ queueId }) => new Promise(() => calls.push(queueId));
  const { clock, withdrawn } = await takeOver([{ deadOwners }, { deadOwners }], 1, { ordered: true, handler });
  await clock.run(waitMs - 1_000);
  expect([calls, withdrawn()]).toEqual([[0], []]);
  await clock.run(2_000);
  expect([calls, withdrawn()]).toEqual([[0, 1], [0]]);
});
