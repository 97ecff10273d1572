/**
 * Measures one consumer with a slow topic, a quick topic and a thousand retries per second: how long messages of the
 * quick topic wait, and how much memory the consumer uses. `node --expose-gc bench/fairness.ts [--seconds 60]
 * [--endpoint ws://…]` prints one JSON line. Without endpoints it starts its own three replicas.
 */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { CONSUMER_DEFAULTS, LedgerClient } from '../src/index.ts';

const SLOW_BODY_BYTES = 1_000_000;
const SLOW_HANDLER_MS = 10_000;
const SLOW_EVERY_MS = 200;
const RETRIES_PER_S = 1_000;
const RETRIED_BODY_BYTES = 1_024;
/** Number of failed attempts, and so of retries, for each retried message. */
const FAILURES = 4;
const QUICK_EVERY_MS = 10;
const CONCURRENCY = 500;
const TICK_MS = 50;

export interface FairnessReport {
  readonly seconds: number;
  readonly retriesPerS: number;
  readonly quick: { readonly messages: number; readonly p50Ms: number; readonly p99Ms: number; readonly maxMs: number };
  readonly slowHandlers: number;
  /** Maxima: memory that the held messages use, and all memory outside of V8's heap. */
  readonly heldBytes: number;
  readonly arrayBufferBytes: number;
  /** The documented bound: prefetchBytes plus one answer per queue. */
  readonly boundBytes: number;
}

export async function measureFairness(endpoints: readonly string[], seconds: number): Promise<FairnessReport> {
  const run = Date.now().toString(36);
  const [slow, quick, failing] = [`slow-${run}`, `quick-${run}`, `failing-${run}`];
  await using sender = new LedgerClient({ endpoints });
  const admin = sender.admin();
  for (const topic of [slow, quick, failing]) await admin.createTopic(topic, { queues: 4 });
  await using receiver = new LedgerClient({ endpoints });
  const waits: number[] = [];
  let retries = 0;
  let running = 0;
  let slowHandlers = 0;
  const consumer = receiver.consumer({
    group: `fair-${run}`,
    topics: [slow, quick, failing],
    consumeFromWhere: 'first',
    concurrency: CONCURRENCY,
    reconsumeBackoff: 'exponential',
    reconsumeBackoffBaseMs: 1_000,
    releaseTimeoutMs: 0,
    onError: () => {},
    handler: async (message) => {
      if (message.topic === quick) waits.push(Date.now() - Number(message.text()));
      else if (message.topic === failing) {
        if (message.reconsumeTimes > 0) retries++;
        if (message.reconsumeTimes < FAILURES) throw new Error('not yet');
      } else {
        slowHandlers = Math.max(slowHandlers, ++running);
        await sleep(SLOW_HANDLER_MS);
        running--;
      }
    },
  });
  await consumer.start();
  const stop = new AbortController();
  const every = async (periodMs: number, work: () => void): Promise<void> => {
    for (let dueMs = performance.now(); !stop.signal.aborted; dueMs += periodMs) {
      await sleep(Math.max(0, dueMs - performance.now()));
      work();
    }
  };
  const producer = sender.producer({ compressType: 'none' });
  const image = randomBytes(SLOW_BODY_BYTES);
  const text = randomBytes(RETRIED_BODY_BYTES / 2).toString('hex');
  const send = (topic: string, body: string | Uint8Array): void =>
    void producer.send({ topic, body }).catch(() => undefined);
  const perTick = Math.round((RETRIES_PER_S / FAILURES) * (TICK_MS / 1_000));
  const warmUpMs = Math.min(10_000, seconds * 250);
  let heldBytes = 0;
  let arrayBufferBytes = 0;
  const working = [
    every(SLOW_EVERY_MS, () => send(slow, image)),
    every(QUICK_EVERY_MS, () => send(quick, `${Date.now()}`)),
    every(TICK_MS, () => {
      for (let i = 0; i < perTick; i++) send(failing, text);
    }),
    every(1_000, () => {
      (globalThis as { gc?: () => void }).gc?.();
      heldBytes = Math.max(heldBytes, consumer.heldBytes);
      arrayBufferBytes = Math.max(arrayBufferBytes, process.memoryUsage().arrayBuffers);
    }),
  ];
  await sleep(warmUpMs);
  waits.length = 0;
  retries = 0;
  await sleep(seconds * 1_000);
  const all = waits.splice(0).sort((a, b) => a - b);
  const measuredRetries = retries;
  stop.abort();
  await Promise.all(working);
  const at = (part: number): number => all[Math.min(all.length - 1, Math.floor(part * all.length))] ?? Number.NaN;
  return {
    seconds,
    retriesPerS: Math.round(measuredRetries / seconds),
    quick: { messages: all.length, p50Ms: at(0.5), p99Ms: at(0.99), maxMs: at(1) },
    slowHandlers,
    heldBytes,
    arrayBufferBytes,
    boundBytes: CONSUMER_DEFAULTS.prefetchBytes + consumer.assignment.length * CONSUMER_DEFAULTS.pullBatchBytes,
  };
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: { seconds: { type: 'string', default: '60' }, endpoint: { type: 'string' } },
  });
  const seconds = Number(values.seconds);
  if (!(seconds > 0)) throw new Error(`--seconds ${values.seconds}: a number above 0`);
  const dir = mkdtempSync(join(tmpdir(), 'ledgermq-fairness-'));
  const cluster = values.endpoint === undefined ? await LocalCluster.start({ dir, basePort: 0 }) : null;
  try {
    const endpoints = values.endpoint?.split(',') ?? (cluster as LocalCluster).endpoints;
    process.stdout.write(`${JSON.stringify(await measureFairness(endpoints, seconds))}\n`);
  } finally {
    await cluster?.stop();
    rmSync(dir, { recursive: true, force: true });
  }
}
