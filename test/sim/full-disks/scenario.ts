/**
 * Invariant: a full disk is never final. A seed draws small and unequal disks, and what fills them. The operator does
 * only what the refusal of a send advises. Sends must then resume for longer than the disks hold, every replica must
 * return, and no job or reminder may be lost.
 *
 * Other seeds check the manual's rule for sizing: while all that must be kept fits into its share of the volume, sends
 * go on without an operator. They draw volumes from the smallest allowed one on, and backlogs of more single sends than
 * the state has units. No send of a producer that is slower than the copying may fail.
 *
 * Both kinds draw a job queue with waiting retries, results and resets (`hooks.ts`), and invoices with an extended
 * retention. A third kind checks the same rule for every state in which a message must be kept, and for every way to
 * send it (`kept.ts`).
 *
 * Half of all seeds have a standby with equal disks (`standby.ts`). `quiet-weeks.ts` checks the opposite: what leaves
 * disks that never fill.
 */

import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { Message } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { EXTENDED_RETENTION } from '../../../src/protocol/operations/backlogs.ts';
import { Violation } from '../checkers/violation.ts';
import { Prng } from '../prng.ts';
import { withStateLimits } from '../state-limits.ts';
import { insist, sleep } from '../workloads/workload.ts';
import { Hooks, LATE_RETRIES, RETRY_MS } from './hooks.ts';
import { Kept, MAX_COUNTED_BYTES, OVERHEAD_BYTES, REMINDER_MS, type Shape, STATES, type State } from './kept.ts';
import { SEGMENT_BYTES } from './replica.ts';
import { SmallDisks } from './small-disks.ts';

/** The first two must never need an operator. A peak comes last, because it fills the disks. */
export const LOADS = ['reminders', 'expired', 'letters', 'forgotten', 'peak'] as const;
export type Load = (typeof LOADS)[number];

const LARGE_BYTES = 30_000;
const LARGE_PER_SEGMENT = Math.floor(SEGMENT_BYTES / 32_768);
/** So small that a slow worker writes more to the log than the jobs took. */
const JOB_BYTES = 2_000;
const JOBS_PER_BATCH = 16;
/** Longest time for which sends may be refused while the operator follows the advice. */
const PATIENCE_MS = 120_000;
const PHASE_MS = 600_000;
/** The same within the rule, for a producer that is faster than the copying. */
const PAUSE_MS = 25_000;
/** A fast producer fills two segments in a second, and steps copy one. */
const FAST_MS = 30;
/** A slow one sends at a steady rate, which fills a segment in this time. Steps can free nothing for half a minute. */
const SLOW_SEGMENT_MS = 10_000;
/** For how long the sends of a producer may be refused. */
const PATIENCES_MS = { beyondRule: PATIENCE_MS, fast: PAUSE_MS, slow: 0 } as const;
type Pace = keyof typeof PATIENCES_MS;
const INVOICE_BYTES = 7_600;
/** The rule of docs/operations/disks.md: [segments of the volume at least, the share that may have to be kept]. */
const KEPT_SHARES = [
  [5, 1 / 10],
  [10, 1 / 3],
  [20, 1 / 2],
] as const;
const IMPORT_QUEUES = 4;
/** By line of the rule. From 10 segments on, the largest backlog that it allows has more single sends. */
const RETAINED_UNITS = [256, 256, 512] as const;
/**
 * A send in each lane goes into one block of the log. The segments of `text` are compressed, so they are smaller than
 * their copies.
 */
export const IMPORTS = {
  large: { lanes: 1, bodyBytes: 3_700, randomShare: 1 },
  small: { lanes: IMPORT_QUEUES, bodyBytes: 800, randomShare: 1 },
  text: { lanes: 1, bodyBytes: 1_400, randomShare: 1 / 4 },
} as const;
type Import = (typeof IMPORTS)[keyof typeof IMPORTS];

/** The applications and the operator of one run. */
class Run {
  readonly #prng: Prng;
  /** Ids of the confirmed messages that no handler has had yet. */
  readonly owed = { jobs: new Set<string>(), reminders: new Set<string>(), import: new Set<string>() };
  /** If set, it gets the traffic in place of the events. */
  readonly hooks: Hooks | null;
  readonly #pace: Pace;
  readonly #group: SmallDisks;
  #hasWorker = false;

  constructor(group: SmallDisks, prng: Prng, pace: Pace = 'beyondRule', hasHooks = false) {
    this.#group = group;
    this.#prng = prng;
    this.#pace = pace;
    this.hooks = hasHooks ? new Hooks(prng.fork()) : null;
  }

  /** Every topic has a group of its own name. */
  async setUp(client: LedgerClient, io: Io): Promise<void> {
    for (const topic of ['events', 'reminders', 'expired', 'letters', 'forgotten', 'jobs', 'import']) {
      await insist(io, () => client.admin().createTopic(topic, { queues: topic === 'import' ? IMPORT_QUEUES : 1 }));
      await insist(io, () => client.admin().resetOffsets(topic, topic, 'first'));
    }
    await this.hooks?.setUp(client, io);
  }

  /**
   * Sends so many bytes to a topic whose retention outlasts the run. It may have workers, which finish all invoices but
   * the first.
   */
  async invoice(client: LedgerClient, io: Io, bytes: number): Promise<void> {
    if (bytes === 0) return;
    await insist(io, () => client.admin().createTopic('invoices', { queues: 1 }));
    await insist(io, () =>
      client.admin().setRetention('invoices', { retentionMs: 2 * REMINDER_MS, maxBytes: 2 ** 30 }),
    );
    const producer = producerOf(client);
    for (let left = Math.floor(bytes / (INVOICE_BYTES + OVERHEAD_BYTES)); left > 0; left--)
      await producer.send(this.#message('invoices', INVOICE_BYTES));
    if (this.#prng.chance(0.3)) return;

    const handler = ({ offset }: { readonly offset: number }): void => {
      if (offset === 0) throw new Error('the customer is down');
    };
    await insist(io, () => client.admin().resetOffsets('invoices', 'invoices', 'first'));
    await insist(io, () => client.jobs('invoices').work(handler, LATE_RETRIES));
    while ((await insist(io, () => client.admin().lag('invoices'))) > 1) await sleep(io, 200);
  }

  async load(client: LedgerClient, io: Io, load: Load): Promise<void> {
    if (load === 'peak') return this.#peak(client);
    const [topic, segments] = [load, this.#prng.between(2, 4)];
    const more = { reminders: { delayMs: REMINDER_MS }, expired: { ttlMs: 1_000 }, letters: {}, forgotten: {} }[load];
    if (load === 'letters') {
      const handler = (): void => {
        throw new Error('the handler fails');
      };
      await insist(io, () =>
        client.popConsumer({ group: topic, topic, maxAttempts: 1, handler, onError: () => {} }).start(),
      );
    }
    const producer = producerOf(client);
    for (let n = 0; n < segments * LARGE_PER_SEGMENT; n++) {
      const sent = await producer.send({ ...this.#message(topic, LARGE_BYTES), ...more }).catch(refusalOf);
      if (typeof sent === 'string') break;
      if (load === 'reminders') this.owed.reminders.add(sent.msgId);
    }
    while (load === 'letters' && (await insist(io, () => client.admin().lag(topic))) > 0) await sleep(io, 200);
  }

  /** Sends so many bytes to a topic that nobody reads. No operator ever deletes them. */
  async publish(client: LedgerClient, io: Io, bytes: number): Promise<void> {
    if (bytes === 0) return;
    await insist(io, () => client.admin().createTopic('unread', { queues: 1 }));
    const producer = producerOf(client);
    await this.#sendLarge(client, io, bytes / LARGE_BYTES, producer, async (body) => {
      await producer.send({ topic: 'unread', body });
    });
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

  /**
   * Sends so many bytes that must be kept: an import that no worker takes, and perhaps reminders. Events may lie
   * between them.
   */
  async keep(client: LedgerClient, io: Io, bytes: number, chosen?: Import): Promise<void> {
    const prng = this.#prng;
    const producer = producerOf(client);
    const [reminderShare, eventShare] = [prng.pick([0, 0.01, 0.5]), prng.pick([0, 0.1, 0.5])];
    const { lanes, bodyBytes, randomShare } = chosen ?? prng.pick(Object.values(IMPORTS));
    for (let left = Math.floor(bytes / (lanes * (bodyBytes + OVERHEAD_BYTES))); left > 0; left--) {
      const topic = prng.chance(reminderShare) ? 'reminders' : 'import';
      await Promise.all(
        Array.from({ length: lanes }, () => this.#sendKept(producer, io, topic, bodyBytes, randomShare)),
      );
      await this.#slowDown(io, lanes * (bodyBytes + OVERHEAD_BYTES));
      if (prng.chance(eventShare / 4)) await this.#sendLarge(client, io, 1, producer);
    }
  }

  async #sendKept(
    producer: Producer,
    io: Io,
    topic: 'reminders' | 'import',
    bytes: number,
    randomShare: number,
  ): Promise<void> {
    const message = {
      ...this.#message(topic, bytes, randomShare),
      ...(topic === 'reminders' && { delayMs: REMINDER_MS }),
    };
    for (const endMs = io.clock.monotonicMs() + PATIENCES_MS[this.#pace]; ; await sleep(io, 500)) {
      const sent = await producer.send(message).catch(refusalOf);
      if (typeof sent !== 'string') return void this.owed[topic].add(sent.msgId);
      if (io.clock.monotonicMs() >= endMs) throw new Violation('full for good', `within the rule: ${sent}`);
    }
  }

  /**
   * Sends until each state has its part of `keptBytes` by the rule, the snapshots have their part, or `maxBytes` are
   * written.
   */
  async keepAll(
    client: LedgerClient,
    io: Io,
    all: readonly Kept[],
    keptBytes: number,
    maxBytes: number,
  ): Promise<void> {
    const senders = [];
    for (const kept of all)
      senders.push({ kept, send: await kept.start(client, io), leftBytes: keptBytes / all.length });
    for (let writtenBytes = 0, snapshotBytes = 0; writtenBytes < maxBytes && snapshotBytes < SEGMENT_BYTES / 3;) {
      const sender = senders.reduce((a, b) => (b.leftBytes > a.leftBytes ? b : a));
      if (sender.leftBytes < MAX_COUNTED_BYTES) break;
      const sent = await sender.send().catch(refusalOf);
      if (typeof sent === 'string')
        throw new Violation('full for good', `within the rule, with ${all.map(({ name }) => name)}: ${sent}`);
      sender.leftBytes -= sent.countedBytes;
      snapshotBytes += sent.snapshotBytes;
      writtenBytes += sent.writtenBytes;
      await this.#slowDown(io, sent.writtenBytes);
    }
    while (!all.every(({ isSettled }) => isSettled)) await sleep(io, 200);
    await client.close();
  }

  /** Sends events or hooks, which their groups finish at once. */
  async traffic(client: LedgerClient, io: Io, segments: number): Promise<void> {
    const producer = this.#pace === 'slow' ? client.producer({ compressType: 'none' }) : producerOf(client);
    const addHook = await this.hooks?.start(client, io);
    await this.#sendLarge(client, io, segments * LARGE_PER_SEGMENT, producer, addHook);
    if (this.hooks !== null && this.#prng.chance(0.5)) await this.hooks.reset(client, io);
  }

  async #sendLarge(
    client: LedgerClient,
    io: Io,
    count: number,
    producer: Producer,
    addHook?: (body: Uint8Array) => Promise<void>,
  ): Promise<void> {
    let takenMs = io.clock.monotonicMs();
    for (let left = Math.ceil(count); left > 0;) {
      const message = this.#message('events', LARGE_BYTES);
      const sent = await (addHook?.(message.body) ?? producer.send(message)).catch(refusalOf);
      if (typeof sent === 'string' || left % 4 === 1)
        await client.admin().resetOffsets('events', 'events', 'last').catch(refusalOf);
      if (typeof sent !== 'string') [left, takenMs] = [left - 1, io.clock.monotonicMs()];
      else if (io.clock.monotonicMs() - takenMs >= PATIENCES_MS[this.#pace]) throw new Violation('full for good', sent);
      else await this.#follow(client, sent).catch(refusalOf);
      await sleep(io, typeof sent === 'string' ? 500 : FAST_MS);
      await this.#slowDown(io, LARGE_BYTES);
    }
  }

  /** Idle time is most of a run's cost, so the producer is faster until the disks first get crowded. */
  async #slowDown(io: Io, sentBytes: number): Promise<void> {
    if (this.#pace !== 'slow') return;
    const isEarly = this.#group.isRoomy && this.#group.state.startPosition() < SEGMENT_BYTES;
    const segmentMs = isEarly ? SLOW_SEGMENT_MS / 4 : SLOW_SEGMENT_MS;
    await sleep(io, Math.ceil((segmentMs * sentBytes) / SEGMENT_BYTES));
  }

  /** The manual's ways out. */
  async #follow(client: LedgerClient, refusal: string): Promise<void> {
    if (refusal.includes('ledgermq dlq purge letters')) await client.admin().purgeDeadLetters('letters');
    if (refusal.includes('ledgermq group forget forgotten')) await client.admin().forgetTopic('forgotten', 'forgotten');
    if (!refusal.includes('consumer group jobs has not finished') || this.#hasWorker) return;
    this.#hasWorker = true;
    const handler = ({ msgId }: { readonly msgId: string }): void => void this.owed.jobs.delete(msgId);
    await client
      .popConsumer({ group: 'jobs', topic: 'jobs', concurrency: 1, maxMessages: 1, handler, onError: () => {} })
      .start();
  }

  async finish(client: LedgerClient, io: Io, topic: keyof Run['owed']): Promise<void> {
    const handler = ({ msgId }: { readonly msgId: string }): void => void this.owed[topic].delete(msgId);
    await insist(io, () =>
      client.popConsumer({ group: topic, topic, concurrency: 64, handler, onError: () => {} }).start(),
    );
    while (this.owed[topic].size > 0) await sleep(io, 200);
  }

  /** No compression shrinks the random part. */
  #message(topic: string, bytes: number, randomShare = 1): Message & { readonly body: Uint8Array } {
    const words = new Uint32Array(bytes / 4);
    for (let at = 0; at < randomShare * words.length; at++) words[at] = this.#prng.u32();
    return { topic, body: new Uint8Array(words.buffer) };
  }
}

type Producer = ReturnType<LedgerClient['producer']>;

const producerOf = (client: LedgerClient): Producer =>
  client.producer({ compressType: 'none', deliveryTimeoutMs: 3_000 });

function refusalOf(error: unknown): string {
  if (error instanceof LedgerError) return error.message;
  throw error;
}

/** @returns the log's size in segments when a peak that follows the group's start is refused */
export async function peakAtStart(seed: number, volumes: readonly number[]): Promise<number> {
  const group = new SmallDisks(seed, volumes);
  const run = new Run(group, new Prng(seed));
  await group.act('the set-up', PHASE_MS, (client, io) => run.setUp(client, io));
  await group.act('peak', PHASE_MS, (client, io) => run.load(client, io, 'peak'));
  return group.state.endPosition / SEGMENT_BYTES;
}

/** After a peak, other files take the disks into their reserve. A slow worker must still lead out. @throws Violation */
export async function workInReserve(seed: number, freeSegments: number): Promise<void> {
  const group = new SmallDisks(seed, [12]);
  const run = new Run(group, new Prng(seed));
  await group.act('the set-up', PHASE_MS, (client, io) => run.setUp(client, io));
  // Behind reminders, the worker has to write more than a segment before a trim pays.
  for (const load of ['reminders', 'peak'] as const)
    await group.act(load, PHASE_MS, (client, io) => run.load(client, io, load));
  await group.act('retention does what it can', PHASE_MS, (_, io) => sleep(io, PAUSE_MS));
  group.leaveFree(freeSegments);
  await group.act('sends resume', PHASE_MS, (client, io) => run.traffic(client, io, 1));
}

/** A standby has filled its disks because of a bug, and is started without that. @throws Violation */
export async function upgradeFullStandby(seed: number, plantBug: () => () => void): Promise<void> {
  const group = new SmallDisks(seed, [11], true);
  const run = new Run(group, new Prng(seed), 'fast');
  await setUp(group, run);
  await group.act('the import', PHASE_MS, (client, io) => run.keep(client, io, 3 * SEGMENT_BYTES, IMPORTS.large));
  group.pauseStandby();
  await group.act('sends go on', PHASE_MS, (client, io) => run.traffic(client, io, 16));

  const removeBug = plantBug();
  const failure = await group.resumeStandby().catch((error: Error) => error);
  removeBug();
  if (!failure?.message.includes('is full'))
    throw new Violation('not live', `the standby was to fill its disk: ${failure}`);

  group.pauseStandby();
  await group.promoteStandby(true);
  await group.act('the import is done', PHASE_MS, (client, io) => run.finish(client, io, 'import'));
}

/** Seeds of so many kinds follow each other: one for each load, and two for each line of the rule. */
export const KINDS = LOADS.length + 2 * KEPT_SHARES.length;

/** @param chosen in place of the drawn loads @throws Violation */
export function fillDisks(seed: number, chosen?: readonly Load[]): Promise<void> {
  if (chosen !== undefined) return overfill(seed, false, chosen);
  // The number of kinds is odd, so each has a standby in turn.
  const hasStandby = seed % 2 === 1;
  const line = (seed % KINDS) - LOADS.length;
  if (line < 0) return overfill(seed, hasStandby);
  return line < KEPT_SHARES.length
    ? keepWithinRule(seed, line, { hasStandby })
    : keepEveryState(seed, line - KEPT_SHARES.length, { hasStandby });
}

/** In place of what a seed draws. */
interface Chosen {
  readonly import?: Import;
  readonly isSlow?: boolean;
  readonly hasHooks?: boolean;
  readonly hasStandby?: boolean;
  /** With the share of each batch that is kept. */
  readonly kept?: readonly [State, Shape, number];
}

/**
 * @param line of KEPT_SHARES
 * @returns a group whose smallest volume has `size` segments, and what the rule lets it keep
 */
function groupWithinRule(seed: number, prng: Prng, line: number, hasStandby = false) {
  const [least, share] = KEPT_SHARES[line] as (typeof KEPT_SHARES)[number];
  const size = least + (prng.chance(0.6) ? 0 : prng.between(1, 4));
  const volumes = prng.chance(0.5) ? [size] : prng.shuffle([size, size, size + prng.between(0, 4)]);
  return { group: new SmallDisks(seed, volumes, hasStandby), size, keptBytes: share * size * SEGMENT_BYTES };
}

/** @param line of KEPT_SHARES @throws Violation */
export function keepWithinRule(seed: number, line: number, chosen: Chosen = {}): Promise<void> {
  return withStateLimits({ maxRetainedUnits: RETAINED_UNITS[line] as number }, async () => {
    const prng = new Prng(seed);
    const { group, size, keptBytes } = groupWithinRule(seed, prng, line, chosen.hasStandby);
    const { isSlow = prng.chance(0.7), hasHooks = prng.chance(0.6) } = chosen;
    const run = new Run(group, prng.fork(), isSlow ? 'slow' : 'fast', hasHooks);
    const invoiceBytes = prng.pick([0, 0.1]) * keptBytes;
    const unreadBytes = prng.pick([0, 0.5]) * SEGMENT_BYTES;
    await setUp(group, run);
    await group.act('invoices', PHASE_MS, (client, io) => run.invoice(client, io, invoiceBytes));
    await group.act('unread events', PHASE_MS, (client, io) => run.publish(client, io, unreadBytes));
    await group.act('the import', PHASE_MS, (client, io) =>
      run.keep(client, io, keptBytes - invoiceBytes, chosen.import),
    );
    await goOn(group, run, prng, size);
    // More than the volume holds has been written by now, so the import must have been copied.
    if (group.state.retained.size === 0) throw new Violation('full for good', 'the import was never copied');
    if (prng.chance(0.5)) group.restartLeader();
    await group.act('the import is done', PHASE_MS, (client, io) => run.finish(client, io, 'import'));
    await finishWaiting(group, run);
    if (deletedInvoices(group) > 0)
      throw new Violation('backlog deleted', `within the rule: ${deletedInvoices(group)} invoices`);
  });
}

/** @param line of KEPT_SHARES @throws Violation */
export async function keepEveryState(seed: number, line: number, chosen: Chosen = {}): Promise<void> {
  const prng = new Prng(seed);
  const { group, size, keptBytes } = groupWithinRule(seed, prng, line, chosen.hasStandby);
  const states = prng.shuffle([...STATES]).slice(0, prng.between(1, 2 + 2 * line));
  const all =
    chosen.kept === undefined
      ? states.map((state) => new Kept(prng.fork(), state))
      : [new Kept(prng.fork(), ...chosen.kept)];
  const run = new Run(group, prng.fork(), 'slow');
  await setUp(group, run);
  await group.act('the sends', PHASE_MS, (client, io) =>
    run.keepAll(client, io, all, keptBytes, 1.5 * size * SEGMENT_BYTES),
  );
  await goOn(group, run, prng, size);

  await group.allCatchUp(PATIENCE_MS);
  if (prng.chance(0.5)) group.restartLeader();
  for (const kept of all)
    await group.act(`${kept.name} is committed`, PHASE_MS, (client, io) => kept.commit(client, io));
  await group.skip(REMINDER_MS);
  for (const kept of all) await group.act(`${kept.name} arrives`, PHASE_MS, (client, io) => kept.finish(client, io));
}

async function setUp(group: SmallDisks, run: Run): Promise<void> {
  await group.installStandby();
  await group.act('the set-up', PHASE_MS, (client, io) => run.setUp(client, io));
}

/** Writes as much as a volume holds. A standby misses most of that, and takes over for the rest. */
async function goOn(group: SmallDisks, run: Run, prng: Prng, size: number): Promise<void> {
  group.pauseStandby();
  await group.act('sends go on', PHASE_MS, (client, io) => run.traffic(client, io, (2 * size) / 3));
  if (prng.chance(0.5)) group.restartLeader();
  await group.promoteStandby(prng.chance(0.5));
  await group.act('sends go on at last', PHASE_MS, (client, io) => run.traffic(client, io, size / 3));
}

async function overfill(seed: number, hasStandby: boolean, chosen?: readonly Load[]): Promise<void> {
  const prng = new Prng(seed);
  const size = prng.between(12, 16);
  const volumes = prng.chance(0.25)
    ? [size]
    : prng.shuffle([size, size + prng.between(0, 4), size - prng.between(0, 5)]);
  const loads = chosen ?? LOADS.filter((_, at) => at === seed % KINDS || prng.chance(0.3));
  const group = new SmallDisks(seed, volumes, hasStandby);
  const run = new Run(group, prng.fork(), 'beyondRule', chosen === undefined && prng.chance(0.5));
  const invoiceBytes = chosen === undefined ? prng.pick([0, 0.25, 3]) * SEGMENT_BYTES : 0;
  await setUp(group, run);
  await group.act('invoices', PHASE_MS, (client, io) => run.invoice(client, io, invoiceBytes));
  const unreadBytes = chosen === undefined ? prng.pick([0, 0.5, 3]) * SEGMENT_BYTES : 0;
  await group.act('unread events', PHASE_MS, (client, io) => run.publish(client, io, unreadBytes));
  for (const load of loads) await group.act(load, PHASE_MS, (client, io) => run.load(client, io, load));
  if (prng.chance(0.5)) group.restartLeader();
  group.pauseStandby();
  await group.act('sends resume', PHASE_MS, (client, io) => run.traffic(client, io, size + 4));
  await group.promoteStandby(prng.chance(0.5));
  await group.act('all jobs are done', PHASE_MS, (client, io) => run.finish(client, io, 'jobs'));
  await finishWaiting(group, run);

  const reported = group.state.drops.of(EXTENDED_RETENTION)?.get('invoices')?.messages ?? 0;
  if (reported !== deletedInvoices(group))
    throw new Violation('drops miscounted', `${deletedInvoices(group)} invoices are deleted, and ${reported} reported`);
}

function deletedInvoices({ state }: SmallDisks): number {
  const queue = state.topics.named('invoices')?.queues[0];
  return queue === undefined ? 0 : queue.nextOffset - queue.messageCount;
}

async function finishWaiting(group: SmallDisks, run: Run): Promise<void> {
  const { hooks } = run;
  if (hooks !== null) {
    await group.skip(RETRY_MS);
    await group.act('all hooks are done', PHASE_MS, (client, io) => hooks.finish(client, io));
  }
  // A minority of full disks costs no unconsumed message, so a waiting hook can keep more log than the smallest disk
  // holds.
  await group.allCatchUp(PATIENCE_MS);
  if (run.owed.reminders.size === 0) return;
  await group.skip(REMINDER_MS);
  await group.act('all reminders arrive', PHASE_MS, (client, io) => run.finish(client, io, 'reminders'));
}
