/**
 * Two years of a queue of reminders, with a real client and broker. A fixed number of users has one reminder each, up
 * to ten years ahead. Each month some are replaced, the due ones run and are set again, and retention passes all
 * others. Every third month the broker is killed.
 */

import assert from 'node:assert/strict';
import { MAX_DELAY_MS } from '../../src/base/delay-table.ts';
import type { JobQueue } from '../../src/client/jobs/job-queue.ts';
import { LedgerClient } from '../../src/client/ledger-client.ts';
import { resolveConfig } from '../../src/config.ts';
import type { Io } from '../../src/io/io.ts';
import { Server } from '../../src/server.ts';
import { Prng } from './prng.ts';
import type { SimProcess } from './process.ts';
import { toyWorld } from './toy.ts';
import { ensureFiller, insist, sleep } from './workloads/workload.ts';

const [HOST, PORT] = ['r1', 7460];
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MONTH_MS = 31 * DAY_MS;
const MONTHS = 24;
/** Of the reminders, in each month. */
const REPLACED_SHARE = 0.15;
/** Calls that the application has under way at a time. */
const CALLS = 256;
/** More than a reminder takes in the log, with its copy and its reference. */
const REMINDER_BYTES = 600;
const PATIENCE_MS = 3_600_000;

interface Reminder {
  readonly msgId: string;
  readonly dueMs: number;
}

const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

class Years {
  readonly #world;
  readonly #prng: Prng;
  readonly #broker: SimProcess;
  readonly #application: SimProcess;
  readonly #users: number;
  readonly #segmentBytes: number;
  /** By user. */
  readonly #waiting = new Map<number, Reminder>();
  #server!: Server;
  ran = 0;
  replaced = 0;

  constructor(seed: number, users: number) {
    this.#world = toyWorld(seed);
    // Work takes no simulated time, and a slow process needs a turn of two events for each row of a table.
    this.#world.scheduler.maxEventsAtOnce += 4 * users;
    this.#prng = new Prng(seed);
    this.#broker = this.#world.process(HOST);
    this.#broker.disk.capacityBytes = Number.POSITIVE_INFINITY;
    this.#application = this.#world.process('application');
    this.#users = users;
    this.#segmentBytes = users < 10_000 ? 320 * 1024 : 16 * 1024 * 1024;
  }

  get #state() {
    return this.#server.stateMachine ?? assert.fail();
  }

  start(): void {
    const address = { replicaId: 1, host: HOST, port: PORT };
    const config = resolveConfig({ flags: { ...address, replicas: [address], dataDir: '/data', logLevel: 'silent' } });
    this.#broker.kill('kill');
    this.#broker.start((io) => {
      this.#server = new Server({ ...config, segmentBytes: this.#segmentBytes }, io, {
        limits: { retentionCheckMs: 1_000 },
      });
      void this.#server.ended.then((error) => this.#world.scheduler.fail(error));
      this.#server.start().catch((error: unknown) => this.#world.scheduler.fail(error));
    });
  }

  async sleepFor(ms: number): Promise<void> {
    this.#broker.pause();
    await this.#world.scheduler.run(this.#world.scheduler.nowUs + 1_000 * ms);
    this.#broker.resume();
  }

  /** Runs a program with a client of its own. */
  async run(program: (queue: JobQueue, client: LedgerClient, io: Io) => Promise<void>): Promise<void> {
    const { scheduler } = this.#world;
    const main = async (io: Io): Promise<void> => {
      const client = new LedgerClient({ endpoints: `ws://${HOST}:${PORT}`, logger: false, io });
      await ensureFiller(io, client, 'filler');
      await insist(io, () => client.admin().createTopic('reminders', { queues: 1 }));
      await program(client.jobs('reminders'), client, io);
      await client.close();
    };

    let isDone = false;
    this.#application.start((io) => {
      main(io).then(
        () => (isDone = true),
        (error: unknown) => scheduler.fail(error),
      );
    });
    for (const endUs = scheduler.nowUs + 1_000 * PATIENCE_MS; !isDone; await scheduler.run(scheduler.nowUs + 100_000))
      assert.ok(scheduler.nowUs < endUs, 'the program does not end');
    this.#application.kill('kill');
  }

  /**
   * Most are due within 400 days, in any hour. Half of those share a delay, and so a batch, as the jobs of a bulk do.
   */
  #delayOf(nowMs: number): { readonly delayMs: number } | { readonly deliverAt: number } {
    const prng = this.#prng;
    if (prng.chance(0.45)) return { delayMs: 365 * DAY_MS };
    const days = prng.chance(0.95) ? prng.between(1, 399) : prng.between(400, 3_649);
    return { deliverAt: Math.round(nowMs) + days * DAY_MS + prng.between(0, DAY_MS) };
  }

  /** Gives a reminder to each user that has none. */
  async remind(queue: JobQueue, io: Io): Promise<void> {
    const users = range(this.#users).filter((user) => !this.#waiting.has(user));
    while (users.length > 0) {
      const nowMs = io.clock.wallMs();
      const delays = users.slice(0, CALLS).map(() => this.#delayOf(nowMs));
      const adding = delays
        .toSorted((a, b) => Number('delayMs' in a) - Number('delayMs' in b))
        .map(async (delay) => {
          const user = users.shift() as number;
          const { msgId, duplicate } = await queue.add(`${user}`, {
            ...delay,
            dedupKey: `${user}`,
            dedupUntil: 'finished',
          });
          assert.ok(!duplicate, `the key of user ${user} is still taken`);
          this.#waiting.set(user, { msgId, dueMs: 'delayMs' in delay ? nowMs + delay.delayMs : delay.deliverAt });
        });
      await Promise.all(adding);
    }
  }

  /**
   * Runs the due reminders. Those that are due within the next hour are removed, so that none is due while the program
   * counts.
   */
  async work(queue: JobQueue, io: Io): Promise<void> {
    const nowMs = io.clock.wallMs();
    const due = new Set([...this.#waiting].filter(([, { dueMs }]) => dueMs < nowMs + HOUR_MS).map(([user]) => user));
    const wrong: string[] = [];
    const worker = await queue.work(
      (job) => {
        const user = Number(job.text());
        const reminder = this.#waiting.get(user);
        if (reminder?.msgId !== job.msgId || reminder.dueMs > io.clock.wallMs() + 10)
          wrong.push(`${job.msgId} of user ${user}`);
        this.#waiting.delete(user);
        due.delete(user);
        this.ran++;
      },
      { concurrency: CALLS },
    );

    for (const user of [...due]) {
      const isSoon = (this.#waiting.get(user)?.dueMs ?? 0) > nowMs;
      if (!isSoon || !(await queue.remove({ dedupKey: `${user}` }).catch(() => false))) continue;
      this.#waiting.delete(user);
      due.delete(user);
    }
    while (due.size > 0 && wrong.length === 0) await sleep(io, 100);
    await worker.close();
    assert.deepEqual(wrong, [], 'these ran early, twice or after their removal');
  }

  async removeSome(queue: JobQueue): Promise<void> {
    const users = [...this.#waiting.keys()].filter(() => this.#prng.chance(REPLACED_SHARE));
    const removeNext = async (): Promise<void> => {
      for (let user = users.pop(); user !== undefined; user = users.pop()) {
        assert.ok(await queue.remove({ dedupKey: `${user}` }), `the reminder of user ${user} is not found`);
        this.#waiting.delete(user);
        this.replaced++;
      }
    };
    await Promise.all(range(8).map(removeNext));
  }

  /** Other traffic, so that a trim frees more than it copies. It ends the segments that have the reminders. */
  async fill(client: LedgerClient): Promise<void> {
    const producer = client.producer({ compressType: 'none' });
    const body = new Uint8Array(64 * 1024).map(() => this.#prng.between(0, 255));
    for (let bytes = this.#users * REMINDER_BYTES + 2 * this.#segmentBytes; bytes > 0; bytes -= body.length)
      await producer.send({ topic: 'filler', body });
  }

  get endPosition(): number {
    return this.#state.endPosition;
  }

  /**
   * Waits until retention has passed a position, and checks that nothing is left of the reminders that ended before it.
   */
  async untilTrimmed(position: number, io: Io): Promise<void> {
    while (this.#state.startPosition() < position) await sleep(io, 1_000);
    const { cancelled, wheel } = this.#state.timers;
    const hours = new Set([...this.#waiting.values()].map(({ dueMs }) => Math.floor(dueMs / HOUR_MS)));
    const emptyHours = wheel.buckets().filter((hour) => !hours.has(hour) && !hours.has(hour - 1));

    const horizonMs = io.clock.wallMs() + MAX_DELAY_MS;
    assert.equal(cancelled.messages, 0, 'removed reminders stay');
    assert.deepEqual(
      emptyHours.filter((hour) => hour * HOUR_MS > horizonMs),
      [],
    );
  }

  async checkCount(queue: JobQueue, io: Io): Promise<void> {
    let counts = await queue.counts();
    for (; !counts.isComplete; counts = await queue.counts()) await sleep(io, 1_000);
    assert.equal(counts.delayed, this.#waiting.size);
  }

  /** Of a month's traffic and two copies of the reminders, with room for whole segments. */
  checkDisk(): void {
    const limitBytes = 4 * this.#users * REMINDER_BYTES + 8 * this.#segmentBytes;
    const logBytes = this.#state.logBytesFrom(this.#state.startPosition());
    assert.ok(logBytes < limitBytes + this.#users * REPLACED_SHARE * 4_096, `the log has ${logBytes} bytes`);
  }
}

export async function twoYears(seed: number, users: number): Promise<void> {
  const years = new Years(seed, users);
  years.start();

  for (let month = 1; month <= MONTHS; month++) {
    let position = 0;
    await years.run(async (queue, client, io) => {
      await years.removeSome(queue);
      await years.remind(queue, io);
      await years.checkCount(queue, io);
      position = years.endPosition;
      await years.fill(client);
    });

    await years.sleepFor(MONTH_MS);
    if (month % 3 === 0) years.start();
    await years.run(async (queue, _client, io) => {
      await years.untilTrimmed(position, io);
      await years.work(queue, io);
      await years.checkCount(queue, io);
    });
    years.checkDisk();
  }
  assert.ok(
    years.ran > users / 4 && years.replaced > 2 * years.ran,
    `${years.ran} ran, and ${years.replaced} were replaced`,
  );
}
