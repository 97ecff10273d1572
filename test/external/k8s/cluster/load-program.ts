/**
 * Runs in a pod, with the client of the image. Sends about 20 numbered messages a second, consumes them, and keeps an
 * account of each. `GET /` returns the account, and `GET /reset` also starts its counts again.
 */
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import type { SendResult } from '../../../../src/index.ts';
import type { Account } from './load.ts';

type Place = Pick<SendResult, 'brokerName' | 'queueId' | 'offset'>;

const CLIENT_OF_IMAGE: string = '/app/dist/index.mjs';
const KEYS = ['w', 'x', 'y', 'z'];
const PAUSE_MS = 200;
/** Sends outlast every outage, so that a slow machine makes them slow, but does not make them fail. */
const DELIVERY_TIMEOUT_MS = 600_000;

const { LedgerClient } = (await import(CLIENT_OF_IMAGE)) as typeof import('../../../../src/index.ts');
const [endpoints, topic] = process.argv.slice(2) as [string, string];
const client = new LedgerClient({ endpoints: endpoints.split(',') });

let sent = 0;
const unacknowledged = new Set<number>();
const unconsumed = new Set<number>();
/** Queue and offset at which each message was first seen, by the producer or the consumer. */
const places = new Map<number, string>();
const lastOfKey = new Map<string, number>();
const noCounts = () => ({
  failures: [] as string[],
  storedTwice: 0,
  fabricated: 0,
  outOfOrder: 0,
  redelivered: 0,
  longestSendMs: 0,
});
let counts = noCounts();

function seen(number: number, { brokerName, queueId, offset }: Place): void {
  const place = `${brokerName}/${queueId}/${offset}`;
  if (!places.has(number)) places.set(number, place);
  else if (places.get(number) !== place) counts.storedTwice++;
}

const consumer = client.consumer({
  group: `${topic}-readers`,
  topics: [topic],
  consumeFromWhere: 'first',
  ordered: true,
  handler: (message) => {
    const [key = '', digits] = message.text().split(':');
    const number = Number(digits);
    if (!KEYS.includes(key) || !(number < sent)) counts.fabricated++;
    seen(number, { ...message.queue, offset: message.offset });
    if (!unconsumed.delete(number)) counts.redelivered++;
    else if (number < (lastOfKey.get(key) ?? 0)) counts.outOfOrder++;
    else lastOfKey.set(key, number);
  },
});
await consumer.start();
const producer = client.producer({ deliveryTimeoutMs: DELIVERY_TIMEOUT_MS });

/** Sends the messages of one key, each after the previous one has its answer. */
async function sendAll(key: string): Promise<never> {
  for (;;) {
    const number = sent++;
    const startedMs = performance.now();
    unacknowledged.add(number);
    unconsumed.add(number);
    try {
      seen(number, await producer.send({ topic, body: `${key}:${number}`, orderingKey: key }));
    } catch (error) {
      counts.failures.push(`${key}:${number}: ${(error as Error).message}`);
      unconsumed.delete(number);
    }
    unacknowledged.delete(number);
    counts.longestSendMs = Math.max(counts.longestSendMs, performance.now() - startedMs);
    await sleep(PAUSE_MS);
  }
}

createServer((request, response) => {
  // Sets keep their order of insertion, so the first number is the lowest.
  const [[firstUnacknowledged = sent], [firstUnconsumed = sent]] = [unacknowledged, unconsumed];
  const account: Account = {
    ...counts,
    failures: counts.failures.slice(0, 5),
    sent,
    firstUnacknowledged,
    firstUnconsumed,
  };
  if (request.url === '/reset') counts = noCounts();
  response.end(JSON.stringify(account));
}).listen(8080);
await Promise.all(KEYS.map(sendAll));
