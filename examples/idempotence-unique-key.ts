/**
 * Idempotence by a unique key, written in the same transaction as the work. Each message adds its points to the account
 * once, even if the process dies at any line. This example uses SQLite; PostgresMarks does the same with PostgreSQL
 * (docs/guide/transactions.md).
 */
import { DatabaseSync } from 'node:sqlite';
import { idempotentInTransaction, LedgerClient, SqliteMarks } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
await client.admin().createTopic('earned', { queues: 2 });

const database = new DatabaseSync(':memory:');
database.exec("CREATE TABLE accounts (name TEXT PRIMARY KEY, points INTEGER); INSERT INTO accounts VALUES ('ann', 0)");
const points = (): unknown => database.prepare('SELECT points FROM accounts').get()?.['points'];

let attempts = 0;
let duplicates = 0;
const handler = idempotentInTransaction(
  { store: new SqliteMarks(database), onDuplicate: () => (duplicates += 1) },
  (message, tx) => {
    attempts += 1;
    tx.prepare('UPDATE accounts SET points = points + ? WHERE name = ?').run(Number(message.text()), 'ann');
    // The first attempt fails after its work, so the work and the key are rolled back together.
    if (attempts === 1) throw new Error('the process stumbles');
  },
);

/** Consumes until `count` messages are handled. */
async function consume(count: number): Promise<void> {
  let done = 0;
  const { promise: all, resolve } = Promise.withResolvers<void>();
  const consumer = client.consumer({
    group: 'points-accounts',
    topics: ['earned'],
    consumeFromWhere: 'first',
    // Failed messages are retried after at most 100 ms. The defaults are 10 s, 30 s, 1 min …
    retryBackoffBaseMs: 100,
    handler: async (message, context) => {
      await handler(message, context);
      done += 1;
      if (done === count) resolve();
    },
  });
  await consumer.start();
  await all;
  await consumer.close();
}

const startMs = Date.now();
const producer = client.producer();
for (const earned of ['10', '20', '30']) await producer.send({ topic: 'earned', body: earned });
await consume(3);
console.log(`ann has ${points()} points, after ${attempts} attempts at 3 messages`);

// An offset reset makes the broker deliver all messages again.
await client.admin().resetOffsets('points-accounts', 'earned', { timeMs: startMs });
await consume(3);
console.log(`ann has ${points()} points, after ${duplicates} duplicates`);
