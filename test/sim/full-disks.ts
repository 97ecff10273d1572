/**
 * Invariant: a full disk is never final. A seed draws small and unequal disks, and what fills them. The operator does only what the refusal
 * of a send advises. Sends must then resume for longer than the disks hold, every replica must return, and no job or reminder may be lost.
 */

import type { LedgerClient } from '../../src/client/ledger-client.ts';
import type { Message } from '../../src/client/types.ts';
import type { Io } from '../../src/io/io.ts';
import { LedgerError } from '../../src/protocol/errors.ts';
import { Violation } from './checkers/violation.ts';
import { Prng } from './prng.ts';
import { SEGMENT_BYTES, SmallDisks } from './small-disks.ts';
import { insist, sleep } from './workloads/workload.ts';

/** The first two must never need an operator. A peak comes last, because it fills the disks. */
export const LOADS = ['reminders', 'expired', 'letters', 'forgotten', 'peak'] as const;
export type Load = (typeof LOADS)[number];

const LARGE_BYTES = 30_000;
const LARGE_PER_SEGMENT = Math.floor(SEGMENT_BYTES / 32_768);
/** So small that a slow worker writes more to the log than the jobs took. */
const JOB_BYTES = 2_000;
const JOBS_PER_BATCH = 16;
const REMINDER_MS = 30 * 86_400_000;
/** Longest time for which sends may be refused while the operator follows the advice. */
const PATIENCE_MS = 120_000;
const PHASE_MS = 600_000;

/** The applications and the operator of one run. */
class Run {
  readonly #prng: Prng;
  /** Ids of the confirmed messages that no handler has had yet. */
  readonly owed = { jobs: new Set<string>(), reminders: new Set<string>() };
  #hasWorker = false;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  /** Every topic has a group of its own name. */
  async setUp(client: LedgerClient, io: Io): Promise<void> {
    for (const topic of ['events', 'reminders', 'expired', 'letters', 'forgotten', 'jobs']) {
      await insist(io, () => client.admin().createTopic(topic, { queues: 1 }));
      await insist(io, () => client.admin().resetOffsets(topic, topic, 'first'));
    }
  }

  async load(client: LedgerClient, io: Io, load: Load): Promise<void> {
    if (load === 'peak') return this.#peak(client);
    const [topic, segments] = [load, this.#prng.between(2, 4)];
    const more = { reminders: { delayMs: REMINDER_MS }, expired: { ttlMs: 1_000 }, letters: {}, forgotten: {} }[load];
    if (load === 'letters') {
      const handler = (): void => {
        throw new Error('the handler fails');
      };
      await insist(io, () => client.popConsumer({ group: topic, topic, maxAttempts: 1, handler, onError: () => {} }).start());
    }
    const producer = producerOf(client);
    for (let n = 0; n < segments * LARGE_PER_SEGMENT; n++) {
      const sent = await producer.send({ ...this.#message(topic, LARGE_BYTES), ...more }).catch(refusalOf);
      if (typeof sent === 'string') break;
      if (load === 'reminders') this.owed.reminders.add(sent.msgId);
    }
    while (load === 'letters' && (await insist(io, () => client.admin().lag(topic))) > 0) await sleep(io, 200);
  }

  async #peak(client: LedgerClient): Promise<void> {
    const producer = producerOf(client);
    for (;;) {
      const jobs = Array.from({ length: JOBS_PER_BATCH }, () => this.#message('jobs', JOB_BYTES));
      const sent = await producer.sendBatch(jobs).catch(refusalOf);
      if (typeof sent === 'string') return;
      for (const { msgId } of sent) this.owed.jobs.add(msgId);
    }
  }

  /** Sends events, which their group finishes at once. */
  async traffic(client: LedgerClient, io: Io, segments: number): Promise<void> {
    const producer = producerOf(client);
    let takenMs = io.clock.monotonicMs();
    for (let left = segments * LARGE_PER_SEGMENT; left > 0; ) {
      const sent = await producer.send(this.#message('events', LARGE_BYTES)).catch(refusalOf);
      if (typeof sent === 'string' || left % 4 === 0) await client.admin().resetOffsets('events', 'events', 'last').catch(refusalOf);
      if (typeof sent !== 'string') [left, takenMs] = [left - 1, io.clock.monotonicMs()];
      else if (io.clock.monotonicMs() - takenMs > PATIENCE_MS) throw new Violation('full for good', sent);
      else await this.#follow(client, sent).catch(refusalOf);
      await sleep(io, typeof sent === 'string' ? 500 : 30);
    }
  }

  /** The manual's ways out. */
  async #follow(client: LedgerClient, refusal: string): Promise<void> {
    if (refusal.includes('ledgermq dlq purge letters')) await client.admin().purgeDeadLetters('letters');
    if (refusal.includes('ledgermq group forget forgotten')) await client.admin().forgetTopic('forgotten', 'forgotten');
    if (!refusal.includes('consumer group jobs has not finished') || this.#hasWorker) return;
    this.#hasWorker = true;
    const handler = ({ msgId }: { readonly msgId: string }): void => void this.owed.jobs.delete(msgId);
    await client.popConsumer({ group: 'jobs', topic: 'jobs', concurrency: 1, maxMessages: 1, handler, onError: () => {} }).start();
  }

  async finish(client: LedgerClient, io: Io, topic: 'jobs' | 'reminders'): Promise<void> {
    const handler = ({ msgId }: { readonly msgId: string }): void => void this.owed[topic].delete(msgId);
    await insist(io, () => client.popConsumer({ group: topic, topic, concurrency: 64, handler, onError: () => {} }).start());
    while (this.owed[topic].size > 0) await sleep(io, 200);
  }

  /** Random, so that no compression shrinks it. */
  #message(topic: string, bytes: number): Message {
    return { topic, body: new Uint8Array(Uint32Array.from({ length: bytes / 4 }, () => this.#prng.u32()).buffer) };
  }
}

const producerOf = (client: LedgerClient): ReturnType<LedgerClient['producer']> =>
  client.producer({ compressType: 'none', deliveryTimeoutMs: 3_000 });

function refusalOf(error: unknown): string {
  if (error instanceof LedgerError) return error.message;
  throw error;
}

/** @returns the log's size in segments when a peak that follows the group's start is refused */
export async function peakAtStart(seed: number, volumes: readonly number[]): Promise<number> {
  const group = new SmallDisks(seed, volumes);
  const run = new Run(new Prng(seed));
  await group.act('the set-up', PHASE_MS, (client, io) => run.setUp(client, io));
  await group.act('peak', PHASE_MS, (client, io) => run.load(client, io, 'peak'));
  return group.state.endPosition / SEGMENT_BYTES;
}

/** @param chosen in place of the drawn loads @throws Violation */
export async function fillDisks(seed: number, chosen?: readonly Load[]): Promise<void> {
  const prng = new Prng(seed);
  const size = prng.between(12, 16);
  const volumes = prng.chance(0.25) ? [size] : prng.shuffle([size, size + prng.between(0, 4), size - prng.between(0, 5)]);
  const loads = chosen ?? LOADS.filter((_, at) => at === seed % LOADS.length || prng.chance(0.3));
  const group = new SmallDisks(seed, volumes);
  const run = new Run(prng.fork());
  await group.act('the set-up', PHASE_MS, (client, io) => run.setUp(client, io));
  for (const load of loads) await group.act(load, PHASE_MS, (client, io) => run.load(client, io, load));
  if (prng.chance(0.5)) group.restartLeader();
  await group.act('sends resume', PHASE_MS, (client, io) => run.traffic(client, io, size + 4));
  await group.act('all jobs are done', PHASE_MS, (client, io) => run.finish(client, io, 'jobs'));
  await group.allCatchUp(PATIENCE_MS);
  if (run.owed.reminders.size === 0) return;
  await group.skip(REMINDER_MS);
  await group.act('all reminders arrive', PHASE_MS, (client, io) => run.finish(client, io, 'reminders'));
}
