/**
 * A topic with a schema. The compiler knows the type of its bodies. A wrong body is refused at the send, and one from a
 * program without the schema becomes a dead letter instead of reaching the handler.
 */
import { z } from 'zod';
import { defineTopic, InvalidBodyError, LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

// Producers and consumers import this definition from one module.
const bookings = defineTopic(
  'bookings',
  z.object({ room: z.number().int().positive(), from: z.iso.date().transform((day) => new Date(day)) }),
);

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
const queue = client.jobs(bookings);
await queue.create({ queues: 1 });

try {
  await queue.add({ room: -1, from: 'tomorrow' });
} catch (error) {
  if (!(error instanceof InvalidBodyError)) throw error;
  console.log(`not sent: ${error.issues.map(({ path }) => path.join('.')).join(' and ')} are wrong`);
}
await client.jobs('bookings').add({ room: '12' });
await queue.add({ room: 12, from: '2030-05-17' });

const { promise: booked, resolve } = Promise.withResolvers<string>();
await queue.work(({ data }) => resolve(`room ${data.room} is booked in ${data.from.getUTCFullYear()}`), {
  onError: (error, failed) => console.log(failed?.isLastAttempt ? `dead letter: ${failed.message.text()}` : error),
});
console.log(await booked);
