/**
 * Webhooks for many customers. One floods the queue, one is down, and one asks for a break. The others get theirs at
 * once.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

const QUIET = Array.from({ length: 20 }, (_, i) => `shop-${i}`);
const EVENTS = { flooding: 300, down: 50, busy: 10, ...Object.fromEntries(QUIET.map((customer) => [customer, 1])) };

// This server stands in for the servers of all customers.
const received = new Map<string, number>();
const refusals = new Map([
  ['down', 503],
  ['busy', 429],
]);
await using server = createServer((request, response) => {
  const customer = request.url?.slice(1) ?? '';
  if (!refusals.has(customer)) received.set(customer, (received.get(customer) ?? 0) + 1);
  response.writeHead(refusals.get(customer) ?? 204, { 'retry-after': '1' }).end(() => server.emit('answered'));
}).listen(0, '127.0.0.1');
await once(server, 'listening');
const { port } = server.address() as AddressInfo;

async function served(customers: readonly string[]): Promise<void> {
  const isServed = (customer: string): boolean =>
    (received.get(customer) ?? 0) >= EVENTS[customer as keyof typeof EVENTS];
  while (!customers.every(isServed)) await once(server, 'answered');
}

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
const hooks = client.jobs('webhooks');
await hooks.create();
await hooks.fair({ concurrency: 5 });

// The quiet customers come last, so without turns they would wait for all others.
for (const [customer, count] of Object.entries(EVENTS))
  await hooks.addMany(
    Array.from({ length: count }, (_, n) => ({ body: { event: 'order.paid', n }, orderingKey: customer })),
  );

await using _worker = await hooks.work(
  async (job, { signal }) => {
    const response = await fetch(`http://127.0.0.1:${port}/${job.orderingKey}`, {
      method: 'POST',
      body: job.text(),
      signal,
    });
    if (response.status === 429)
      await job.backOff(1_000 * Number(response.headers.get('retry-after')), { only: 'key' });
    else if (!response.ok) throw new Error(`${job.orderingKey} answers ${response.status}`);
  },
  { maxAttempts: 100, retryBackoffBaseMs: 200, retryBackoffCapMs: 1_000, onError: () => {} },
);

await served(QUIET);
console.log(
  `${QUIET.length} quiet customers are served after ${received.get('flooding') ?? 0} of ${EVENTS.flooding} webhooks of the flood`,
);

await served(['flooding']);
const { keys } = await hooks.busiestKeys();
for (const { key, unfinished } of keys.filter(({ key }) => refusals.has(key ?? '')))
  console.log(`${key}: ${unfinished} webhooks are kept`);

refusals.clear();
await served(['down', 'busy']);
console.log(`both are back: down got ${received.get('down')}, busy got ${received.get('busy')}`);
