/**
 * A shop asks a pricing service and waits for the answer. One request is answered, and one fails with the error of the
 * service.
 */
import { z } from 'zod';
import { defineTopic, LedgerClient, LedgerError, NonRetryableError } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

const prices = defineTopic('prices', z.object({ article: z.string(), count: z.number() }), {
  reply: z.object({ total: z.number() }),
});

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
await client.jobs(prices).create({ queues: 1 });
await client.admin().createTopic('prices-replies', { queues: 1 });

// In production, the service is a process of its own, or several.
await client.jobs(prices).work(
  ({ data, reply }) => {
    if (data.article !== 'tea') throw new NonRetryableError(`we sell no ${data.article}`);
    return reply({ total: 4 * data.count });
  },
  { onError: (error, failed) => failed ?? console.error(error) },
);

const producer = client.producer();
for (const article of ['tea', 'coffee']) {
  try {
    const reply = await producer.request({ topic: prices, body: { article, count: 3 } }, { timeoutMs: 20_000 });
    console.log(`${article} costs ${reply.data.total}`);
  } catch (error) {
    if (!(error instanceof LedgerError && error.code === 'REQUEST_FAILED')) throw error;
    console.log(error.detail);
  }
}
