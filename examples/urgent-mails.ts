/** Urgent mails. A newsletter has filled the queue, but the mails that customers wait for go out first. */
import { LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
const mails = client.jobs('urgent-mails');
await mails.create({ priorities: 3 });

const READERS = 100;
await mails.addMany(Array.from({ length: READERS }, () => ({ body: 'newsletter' })));
await mails.add('invoice', { priority: 1 });
await mails.add('password reset', { priority: 2 });

const sent: string[] = [];
const { promise: done, resolve } = Promise.withResolvers<void>();
await mails.work((job) => {
  if (sent.push(job.text()) === READERS + 2) resolve();
});
await done;
console.log(`${sent.slice(0, 3).join(', ')}, and ${sent.length - 3} more`);
