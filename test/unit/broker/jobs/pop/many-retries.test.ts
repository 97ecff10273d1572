import { expect, onTestFinished, test, vi } from 'vitest';
import type { QueueState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { Phase } from '../../../../../src/broker/jobs/pop/state/checkpoints.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { offsetsOf, PopBroker } from '../../../../tools/support/pop-broker.ts';

const HOUR_MS = 3_600_000;

/** So many messages of one queue wait for their retry, and ten new ones follow. */
function withRetries(retries: number): PopBroker {
  const broker = new PopBroker();
  const { machine, replica } = broker;
  const queue = machine.topics.queue(1, 0) as QueueState;
  while (queue.nextOffset < retries + 10) broker.fill(1_000);
  const dueMs = replica.logTimeMs() + HOUR_MS;
  machine.groups.setOffset('g', 1, 0, 0);
  machine.pop.unpack([
    ['g', 1, 0, retries, Array.from({ length: retries }, (_, i) => [1e6 + i, i, 1, dueMs, 0, [], Phase.failed, 1, 0])],
  ]);
  return broker;
}

test('a queue delivers up to the limit of retries, lets those messages fail too, and names the limit', async () => {
  const broker = withRetries(StateLimits.maxPopRetries - 1);
  const worker = broker.session();
  const popped = await broker.pop(worker);
  for (const offset of offsetsOf(popped))
    broker.change(worker, popped, offset, { state: 'failed', invisibleMs: HOUR_MS });
  expect(broker.machine.pop.retryCount('g', 1)).toBe(StateLimits.maxPopRetries + 7);
  expect(await broker.pop(worker)).toBe('TOO_MANY');
  expect([...worker.details.values()]).toEqual([
    expect.stringContaining('150000 messages of T wait for a retry in consumer group g'),
  ]);
  expect(await broker.pop(worker, { group: 'other' })).toMatchObject({ count: 8 });
  broker.replica.passTime(HOUR_MS);
  broker.pass(1_000);
  expect(await broker.pop(worker)).toMatchObject({ count: 8, attempts: 1 });
});

test.each([
  [1, expect.objectContaining({ count: 8 })],
  [1.2, 'TOO_MANY'],
])('at %f times the limit on checkpoints, the floor decides for another group', async (share, answer) => {
  const limit = vi
    .spyOn(StateLimits as { maxPopCheckpoints: number }, 'maxPopCheckpoints', 'get')
    .mockReturnValue(1_000);
  onTestFinished(() => limit.mockRestore());
  const broker = withRetries(share * 1_000);
  expect(await broker.pop(broker.session(), { group: 'other' })).toEqual(answer);
});
