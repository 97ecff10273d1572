import { getEventListeners, setMaxListeners } from 'node:events';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Requests } from '../../../src/client/replies/requests.ts';
import { NonRetryableError } from '../../../src/index.ts';
import { TestCluster, until } from './test-cluster.ts';

const CALLERS = 24;
/** Settled requests before the leader is killed, and after that. */
const REQUESTS = 600;
const TIMEOUT_MS = 90_000;

test('over a failover, each request settles with its own reply or error, and leaves nothing behind', {
  timeout: 180_000,
}, async () => {
  const cluster = await TestCluster.start();
  onTestFinished(() => cluster.stop());
  const spy = vi.spyOn(Requests.prototype, 'request');
  onTestFinished(() => spy.mockRestore());
  await cluster.createTopic('sums', 2);
  await cluster.createTopic('sums-replies', 2);
  for (let i = 0; i < 2; i++) {
    const worker = cluster.client({ logger: false }).popConsumer({
      group: 'adders',
      topic: 'sums',
      consumeFromWhere: 'first',
      invisibleMs: 2_000,
      handler: (popped) => {
        const n = Number(popped.text());
        if (n % 7 === 0) throw new NonRetryableError(`refused ${n}`);
        return popped.reply(`answered ${n}`);
      },
    });
    await worker.start();
  }
  const clients = [cluster.client(), cluster.client(), cluster.client()];
  const { signal } = new AbortController();
  setMaxListeners(CALLERS, signal);
  const outcomes: string[] = [];
  let next = 0;
  let last = Number.POSITIVE_INFINITY;
  const call = async (_: unknown, at: number): Promise<void> => {
    const producer = (clients[at % clients.length] as (typeof clients)[0]).producer();
    while (next < last) {
      const n = next++;
      outcomes[n] = await producer.request({ topic: 'sums', body: String(n) }, { timeoutMs: TIMEOUT_MS, signal }).then(
        (reply) => reply.text(),
        (error: Error) => error.message.replace(/^REQUEST_FAILED: .*NonRetryableError: /, ''),
      );
    }
  };
  const callers = Array.from({ length: CALLERS }, call);
  await until('requests flow', () => next >= REQUESTS, 60_000);
  await cluster.local.replica(await cluster.local.waitLeader()).end('SIGKILL', 0);
  last = next + REQUESTS;
  await Promise.all(callers);

  expect(outcomes).toEqual(Array.from({ length: last }, (_, n) => `${n % 7 === 0 ? 'refused' : 'answered'} ${n}`));
  expect(getEventListeners(signal, 'abort')).toEqual([]);
  const sizes = (): number[] => [...new Set(spy.mock.contexts as Requests[])].map(({ size }) => size);
  // Only the inbox of each client is left, unless it has ended already.
  expect(sizes().map((size) => size <= 1)).toEqual([true, true, true]);
  await Promise.all(clients.map((client) => client.close()));
  await vi.waitFor(() => expect(sizes()).toEqual([0, 0, 0]), { timeout: 30_000 });
});
