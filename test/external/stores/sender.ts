/**
 * `node sender.ts ENDPOINT HOST TOPIC STEP` saves an order with its message, and ends by SIGKILL after STEP statements
 * of the transaction.
 */
import pg from 'pg';
import { LedgerClient, type PostgresClient, PostgresOutcomes } from '../../../src/index.ts';

const [endpoints, host, topic, step] = process.argv.slice(2) as [string, string, string, string];
const pool = new pg.Pool({ host, user: 'postgres' });

async function connect(): Promise<PostgresClient> {
  const client = await pool.connect();
  let statements = 0;
  const dieIfDue = (): void => void (statements === Number(step) && process.kill(process.pid, 'SIGKILL'));
  dieIfDue();
  return {
    release: () => client.release(),
    async query(text, values) {
      const result = await client.query(text, values);
      statements++;
      dieIfDue();
      return result;
    },
  };
}

// The statements of these methods would be counted, too.
const store = Object.assign(new PostgresOutcomes(connect), {
  prune: async () => 0,
  tableId: (proposal: string) => new PostgresOutcomes(pool).tableId(proposal),
});
const producer = new LedgerClient({ endpoints }).databaseProducer({ group: topic, store });
const save = (tx: PostgresClient): Promise<unknown> => tx.query('INSERT INTO orders VALUES ($1, 5)', [topic]);
await producer.sendInTransaction({ topic, body: '5' }, save);
process.kill(process.pid, 'SIGKILL');
