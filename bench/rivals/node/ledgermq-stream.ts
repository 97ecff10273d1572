import type * as ledgermq from '../../../src/index.ts';
import type { Queue } from './queue.ts';

/** ledgermq.sh names the checkout, which may be that of an earlier commit. */
const { LedgerClient } = (await import(`${process.env['CHECKOUT']}/src/index.ts`)) as typeof ledgermq;

/** A topic with a stream's consumer, in the place of a job queue. */
export async function openQueue<Data>(address: string, topic: string): Promise<Queue<Data>> {
  const client = new LedgerClient({ endpoints: address });
  await client.admin().createTopic(topic);
  const producer = client.producer();
  return {
    add: (data) => producer.send({ topic, body: JSON.stringify(data) }),
    async work(handler) {
      const consumer = client.consumer({ group: topic, topic, handler: (message) => handler(message.json() as Data) });
      await consumer.start();
      return () => consumer.close();
    },
  };
}
