/**
 * Log collection. Log lines may get lost, but must not delay the service. One-way sends fit: they get no answer and are
 * not retried. The broker filters by tag, so the collector of errors receives nothing else.
 */
import { LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
await client.admin().createTopic('logs', { queues: 2 });

const LINES = 1_000;
const producer = client.producer();
const start = performance.now();
for (let i = 0; i < LINES; i++) {
  // Throws BUSY when the buffer is full. A real service would count the line as lost and continue.
  producer.sendOneWay({ topic: 'logs', tag: i % 100 === 0 ? 'ERROR' : 'INFO', body: `line ${i} of the shop` });
}
console.log(`${LINES} lines handed over, ${(((performance.now() - start) * 1_000) / LINES).toFixed(0)} µs each`);

/** Collects lines with this filter until no more arrive. @returns their number */
async function collect(group: string, filter: string): Promise<number> {
  let lines = 0;
  const { promise: quiet, resolve } = Promise.withResolvers<void>();
  let timer = setTimeout(resolve, 5_000);
  const consumer = client.consumer({
    group,
    subscriptions: [{ topic: 'logs', filter }],
    consumeFromWhere: 'first',
    handler: () => {
      lines += 1;
      clearTimeout(timer);
      timer = setTimeout(resolve, 500);
    },
  });
  await consumer.start();
  await quiet;
  await consumer.close();
  return lines;
}
const [all, errors] = await Promise.all([collect('log-archive', '*'), collect('log-alarms', 'ERROR')]);
console.log(`archived ${all} lines, alarmed for ${errors}`);
