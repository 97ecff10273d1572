/**
 * A transfer with a database transaction. Bank A debits the account and records the transfer in one database
 * transaction. Bank B receives the message if, and only if, that transaction was committed, and books each message
 * once. There are four transfers: two succeed, one lacks funds, and one repeats a transfer's number. If bank A died
 * after its commit, the broker would ask its next process.
 */
import { DatabaseSync } from 'node:sqlite';
import { idempotentInTransaction, LedgerClient, SqliteMarks, SqliteOutcomes } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
await client.admin().createTopic('transfers', { queues: 2 });
const balance = (bank: DatabaseSync): unknown => bank.prepare('SELECT balance FROM account').get()?.['balance'];

// Bank A.
const a = new DatabaseSync(':memory:');
a.exec('CREATE TABLE account (balance INTEGER CHECK (balance >= 0)); INSERT INTO account VALUES (100)');
a.exec('CREATE TABLE transfers (id TEXT PRIMARY KEY, amount INTEGER)');
const producer = client.databaseProducer({ group: 'bank-a', store: new SqliteOutcomes(a) });
const unbooked = new Set<string>();

async function transfer(id: string, amount: number): Promise<void> {
  try {
    const { msgId } = await producer.sendInTransaction(
      { topic: 'transfers', body: String(amount), keys: [id] },
      (tx) => {
        tx.prepare('UPDATE account SET balance = balance - ?').run(amount);
        tx.prepare('INSERT INTO transfers VALUES (?, ?)').run(id, amount);
      },
    );
    unbooked.add(msgId);
    console.log(`${amount}: committed`);
  } catch (error) {
    console.log(`${amount}: ${(error as Error).message}`);
  }
}
await transfer('t-1', 30);
await transfer('t-2', 500);
await transfer('t-1', 40);
await transfer('t-3', 20);

// Bank B.
const b = new DatabaseSync(':memory:');
b.exec('CREATE TABLE account (balance INTEGER); INSERT INTO account VALUES (0)');
const { promise: booked, resolve } = Promise.withResolvers<void>();
const handler = idempotentInTransaction({ store: new SqliteMarks(b) }, (message, tx) => {
  tx.prepare('UPDATE account SET balance = balance + ?').run(Number(message.text()));
  unbooked.delete(message.msgId);
  if (unbooked.size === 0) resolve();
});
await client.consumer({ group: 'bank-b', topic: 'transfers', consumeFromWhere: 'first', handler }).start();
await booked;
console.log(`bank A has ${balance(a)}, bank B has ${balance(b)}`);
