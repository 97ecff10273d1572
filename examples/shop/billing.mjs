import { DatabaseSync } from 'node:sqlite';
import { client, onShutdown } from './common.mjs';

const database = new DatabaseSync('sales.db');
database.exec('CREATE TABLE IF NOT EXISTS sales (id TEXT PRIMARY KEY, total INTEGER)');

await client.admin().createTopic('orders');
const consumer = client.consumer({
  group: 'billing',
  topic: 'orders',
  consumeFromWhere: 'first',
  handler: ({ data }) => {
    database.prepare('INSERT OR IGNORE INTO sales VALUES (?, ?)').run(data.id, data.total);
    const { sum } = database.prepare('SELECT sum(total) AS sum FROM sales').get();
    console.log(`booked ${data.id}, sales are ${sum}`);
  },
});
onShutdown(() => client.close());
await consumer.start();
