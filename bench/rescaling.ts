/**
 * Measures how long sends with a key wait while commands move their keys, in two broker groups of three replicas. A
 * stream and a job queue each get a message at a steady rate, and have an ordered consumer. Prints a JSON line for each
 * command, after one for a calm period.
 *
 *   node bench/rescaling.ts [--rounds 3]
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../src/index.ts';

const PROGRAM = join(import.meta.dirname, '../src/cli/main.ts');
const KEYS = 100;
const SEND_EVERY_MS = 5;
const CALM_MS = 3_000;
/** The first sends to a new place come when the command has ended. */
const AFTER_MS = 1_000;

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '3' } } });
const rounds = Number(values.rounds);
if (!Number.isInteger(rounds) || rounds < 1)
  throw new Error(`--rounds: ${values.rounds} is not a whole number above 0`);

const dir = mkdtempSync(join(tmpdir(), 'ledgermq-rescaling-'));
const cluster = await LocalCluster.start({ dir, groups: 2, basePort: 0 });
const client = new LedgerClient({ endpoints: cluster.endpoints });
const producer = client.producer();
const mails = client.jobs('mails');

function run(command: string): Promise<unknown> {
  const env = { ...process.env, LEDGERMQ_ENDPOINT: cluster.endpoints.join() };
  return promisify(execFile)(process.execPath, [PROGRAM, ...command.split(' ')], { env });
}

/** No send waits for an earlier one, so a pause counts in full. @returns the time of each send, ascending */
async function sendTimesDuring(work: () => Promise<unknown>): Promise<number[]> {
  const timesMs: number[] = [];
  const failures: unknown[] = [];
  const sends: Promise<unknown>[] = [];
  let count = 0;
  const timer = setInterval(() => {
    const orderingKey = `key-${count++ % KEYS}`;
    const sentAt = performance.now();
    for (const send of [producer.send({ topic: 'orders', orderingKey, body: 'x' }), mails.add('x', { orderingKey })])
      sends.push(
        send.then(() => timesMs.push(performance.now() - sentAt)).catch((error: unknown) => failures.push(error)),
      );
  }, SEND_EVERY_MS);

  await work().finally(() => clearInterval(timer));
  await Promise.all(sends);
  if (failures.length > 0) throw failures[0];
  return timesMs.sort((a, b) => a - b);
}

async function measure(command: string | null): Promise<void> {
  const timesMs = await sendTimesDuring(() =>
    command === null ? sleep(CALM_MS) : run(command).then(() => sleep(AFTER_MS)),
  );
  const at = (share: number): number => Math.round(timesMs[Math.floor(share * (timesMs.length - 1))] as number);
  console.log(JSON.stringify({ command, sends: timesMs.length, p50_ms: at(0.5), longest_ms: at(1) }));
}

try {
  await client.admin().createTopic('orders', { queues: 4 });
  await client.admin().createTopic('mails', {}, ['a']);
  await client.consumer({ group: 'billing', topic: 'orders', ordered: true, handler: () => {} }).start();
  await mails.work(() => {}, { ordered: 'key' });
  await sendTimesDuring(() => sleep(CALM_MS));

  for (let round = 1; round <= rounds; round++) {
    await measure(null);
    await measure(`topic update orders --queues ${4 + round}`);
    await measure('topic move mails --to b');
    await measure('cluster drain b');
    await measure('cluster drain b --undo');
    await measure('topic move mails --to a');
  }
} finally {
  await client.close();
  await cluster.kill();
  rmSync(dir, { recursive: true, force: true });
}
