/**
 * Login codes. A code is valid for a short time (minutes in a shop, a moment here). If the workers were down for
 * longer, they skip the old codes instead of sending texts that only confuse, and reach the valid ones sooner.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });

const codes = client.jobs<{ user: string; code: string }>('login-codes');
await codes.create({ queues: 1 });
await codes.add({ user: 'ada', code: '4711' }, { ttlMs: 100 });
await sleep(2_000); // no worker runs
await codes.add({ user: 'bob', code: '0815' }, { ttlMs: 300_000 });

const { promise: sent, resolve } = Promise.withResolvers<string>();
await codes.work(({ data }) => resolve(data.user), {
  onExpired: (job) => console.log(`${job.json<{ user: string }>().user}: code expired`),
});
console.log(`${await sent}: code sent`);
