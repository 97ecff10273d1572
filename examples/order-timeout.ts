/**
 * Order timeout. For each order the shop sends a message that is delivered when the time to pay is over (15 minutes in
 * a shop, one second here). Its consumer cancels the order unless it is paid, so no table scan is needed.
 * (`client.admin().cancelDelayed` could cancel the message of a paid order. The check would still be necessary, because
 * the payment may arrive at the same time as the message.)
 */
import { LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
await client.admin().createTopic('payment-due', { queues: 2 });

const PAY_WITHIN_MS = 1_000;
const orders = new Map([1, 2, 3].map((n) => [`o-${n}`, 'placed']));
const producer = client.producer();

let open = orders.size;
const { promise: done, resolve } = Promise.withResolvers<void>();
const consumer = client.consumer({
  group: 'payment-due',
  topics: ['payment-due'],
  consumeFromWhere: 'first',
  handler: (message) => {
    const order = message.text();
    // In a database: UPDATE orders SET state = 'cancelled' WHERE id = … AND state = 'placed'. This is safe to repeat.
    if (orders.get(order) === 'placed') orders.set(order, 'cancelled');
    console.log(`${order}: ${orders.get(order)}`);
    open -= 1;
    if (open === 0) resolve();
  },
});
await consumer.start();

const placedAtMs = performance.now();
for (const order of orders.keys()) await producer.send({ topic: 'payment-due', body: order, delayMs: PAY_WITHIN_MS });
orders.set('o-2', 'paid');
await done;
console.log(
  performance.now() - placedAtMs >= PAY_WITHIN_MS
    ? 'nobody was asked before the time was over'
    : 'somebody was asked too early',
);
