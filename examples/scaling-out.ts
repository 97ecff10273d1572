/**
 * Scaling out to drain a backlog. One member handles all queues. Three more join while messages wait, take over their
 * share of the queues, and the backlog shrinks faster. No configuration changes.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Consumer, LedgerClient } from '../src/index.ts'; // in a project of yours: from 'ledgermq'

await using client = new LedgerClient({ endpoints: process.env['LEDGERMQ_ENDPOINT'] ?? 'ws://127.0.0.1:7460' });
await client.admin().createTopic('pictures', { queues: 8 });
const producer = client.producer();
// Keys distribute the messages over the queues. Without keys, messages sent together form one batch in one queue, for a
// single member.
const send = (i: number) => producer.send({ topic: 'pictures', body: `picture ${i}`, orderingKey: `album ${i % 100}` });
await Promise.all(Array.from({ length: 2_000 }, (_, i) => send(i)));

let done = 0;
async function join(): Promise<Consumer> {
  const member = client.consumer({
    group: 'thumbnails',
    topics: ['pictures'],
    consumeFromWhere: 'first',
    concurrency: 1,
    handler: async () => {
      await sleep(5); // resizes a picture
      done += 1;
    },
  });
  await member.start();
  return member;
}
const backlog = async (): Promise<number> => (await client.admin().backlog('thumbnails', 'pictures')).lag;

async function ratePerS(): Promise<number> {
  const before = done;
  const start = performance.now();
  await sleep(1_500);
  return ((done - before) * 1_000) / (performance.now() - start);
}

const members = [await join()];
while (done === 0) await sleep(10);
const alone = await ratePerS();
console.log(`1 member: ${Math.round(alone)}/s`);
members.push(...(await Promise.all([join(), join(), join()])));
const shares = (): number[] => members.map((member) => member.assignment.length);
while (new Set(shares()).size > 1) await sleep(10);
const together = await ratePerS();
console.log(
  `4 members, ${shares()[0]} queues each: ${Math.round(together)}/s, ${(together / alone).toFixed(1)} times as many`,
);
while ((await backlog()) > 0) await sleep(50);
console.log('the backlog is gone');
