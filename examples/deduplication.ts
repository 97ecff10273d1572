/**
 * Deduplication. A payment provider repeats its notice, and the customer still gets one mail. A document is edited five
 * times in a row, and is indexed once: each edit replaces the delayed job of the one before it.
 */
import { LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
const followUps = client.jobs('follow-ups');
await followUps.create();
// Keys outlive this program, so each run has an order of its own.
const order = `order-${Date.now()}`;

for (const notice of [1, 2]) {
  const { duplicate } = await followUps.add('mail', { dedupKey: `${order}/paid`, dedupWindowMs: 3_600_000 });
  console.log(`notice ${notice}: ${duplicate ? 'a duplicate' : 'stored'}`);
}

const reindex = { dedupKey: `${order}/index`, delayMs: 1_000, replace: true };
const edits = await Promise.all([1, 2, 3, 4, 5].map(() => followUps.add('index', reindex)));
const states = await Promise.all(edits.map((edit) => followUps.state(edit)));
console.log(`${edits.length} edits, ${states.filter((job) => job?.state !== 'removed').length} job`);

const { promise: indexed, resolve } = Promise.withResolvers<void>();
await followUps.work((job) => {
  console.log(`done: ${job.text()}`);
  if (job.text() === 'index') resolve();
});
await indexed;
