/**
 * Deduplication. A payment provider repeats its notice, and the customer still gets one mail. A document is edited five
 * times in a row, and is indexed once: the job waits for as long as its key is taken, so it runs after all edits that
 * were dropped.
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

const BURST_MS = 1_000;
const reindex = { dedupKey: `${order}/index`, dedupWindowMs: BURST_MS, delayMs: BURST_MS };
const edits = await Promise.all([1, 2, 3, 4, 5].map(() => followUps.add('index', reindex)));
console.log(`${edits.length} edits, ${edits.filter(({ duplicate }) => !duplicate).length} job`);

const { promise: indexed, resolve } = Promise.withResolvers<void>();
await followUps.work((job) => {
  console.log(`done: ${job.text()}`);
  if (job.text() === 'index') resolve();
});
await indexed;
