/**
 * Invariant: a finished or removed message leaves all disks within 7 days, and everything else stays. A small service
 * works now and then for a week, and then is quiet. Its log never fills a segment. The finished and removed messages
 * share batches with reminders, dead letters and a backlog, and lie beside an unread topic and an extended retention.
 * The errors, stacks and lines of a job quote it, and must leave with it.
 *
 * A seed draws the replicas, and the power losses while segments end. Half of all seeds have `retentionBytes`, and half
 * a standby, which is promoted at some time. The machines sleep between the times at which a segment can end.
 */

import { NonRetryableError } from '../../../src/client/attempts/non-retryable-error.ts';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { Io } from '../../../src/io/io.ts';
import { MAX_REASON } from '../../../src/protocol/operations/retries.ts';
import { Violation } from '../checkers/violation.ts';
import { Prng } from '../prng.ts';
import { insist, sleep } from '../workloads/workload.ts';
import { markOf, marksOn } from './disk-search.ts';
import { SEGMENT_BYTES } from './replica.ts';
import { SmallDisks } from './small-disks.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const PROMISED_MS = 7 * DAY_MS;
const SLEEP_MS = 9 * HOUR_MS;
const WORKING_WAKES = 16;
/** After a sleep, a standby learns within this time that the other site still serves. */
const STATUS_MS = 21_000;
const PHASE_MS = 120_000;
/** Far above the data of a run, and below the positions of its segments. */
const RETENTION_BYTES = 6 * SEGMENT_BYTES;
const BALLAST_BYTES = SEGMENT_BYTES / 2;
const BALLAST_BODY_BYTES = 16 * 1024;

/** What becomes of a message. Each is its tag, and the first four are gone in the end. */
const FATES = [
  'finished',
  'reminded',
  'removed',
  'discarded',
  'dead',
  'delayed',
  'waiting',
  'unread',
  'retained',
] as const;
type Fate = (typeof FATES)[number];
const MAILS = 'mails';
/** Topics whose messages nobody takes before the end. */
const STORES = { waiting: 'import', unread: 'signups', retained: 'invoices' } as const;
/** The first is within the delays that all releases allow. */
const LONG_DELAYS_MS = [35 * DAY_MS, 300 * DAY_MS];

interface Draft {
  readonly body: string;
  readonly tag: Fate;
  /** The mark, where compression does not hide it. */
  readonly keys: readonly [string];
}

/** The application, and its account of each message. */
class Service {
  readonly #prng: Prng;
  /** By mark. */
  readonly #drafts = new Map<string, Draft>();
  /** Times at which messages were finished or removed, by mark. */
  readonly endedMs = new Map<string, number>();
  /** Due times of the mails that a worker has yet to get, by mark. */
  readonly #dueMs = new Map<string, number>();
  /** How each message was sent, by mark. */
  readonly #batches = new Map<string, string>();
  readonly #delayedIds: string[] = [];
  /** Jobs whose marks the brokers have stored in a stack and in a line. */
  quotedJobs = 0;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  marksOf(...fates: readonly Fate[]): string[] {
    return [...this.#drafts].filter(([, { tag }]) => fates.includes(tag)).map(([mark]) => mark);
  }

  hasDueMails(nowMs: number): boolean {
    return [...this.#dueMs.values()].some((dueMs) => dueMs <= nowMs);
  }

  get hasMails(): boolean {
    return this.#dueMs.size > 0;
  }

  async setUp(client: LedgerClient, io: Io): Promise<void> {
    const admin = client.admin();
    for (const topic of [MAILS, ...Object.values(STORES)])
      await insist(io, () => admin.createTopic(topic, { queues: 1 }));
    await insist(io, () => admin.setRetention(STORES.retained, { retentionMs: 365 * DAY_MS, maxBytes: 2 ** 30 }));
    await insist(io, () => admin.resetOffsets(STORES.retained, STORES.retained, 'first'));
    for (const topic of [MAILS, STORES.waiting]) {
      const worker = await insist(io, () => client.jobs(topic).work(() => {}));
      await worker.close();
    }
  }

  /** Reminders that take most of the log, so that no trim of their segment pays. */
  async addBallast(client: LedgerClient): Promise<void> {
    const queue = client.jobs<Uint8Array>(MAILS, { producer: { compressType: 'none' } });
    for (let left = BALLAST_BYTES; left > 0; left -= BALLAST_BODY_BYTES) {
      const words = Uint32Array.from({ length: BALLAST_BODY_BYTES / 4 }, () => this.#prng.u32());
      await queue.add(new Uint8Array(words.buffer), { delayMs: 365 * DAY_MS });
    }
  }

  /** Sends some of the batches that the service has, and removes a part of them. */
  async send(client: LedgerClient, io: Io, share: number): Promise<void> {
    const prng = this.#prng;
    const add = this.#add.bind(this, client, io);
    const sends = [
      () => add(MAILS, ['finished', 'discarded', 'dead', 'removed'], 0),
      () => add(MAILS, ['finished', 'removed'], 0),
      () => add(MAILS, ['reminded', 'removed'], prng.between(1, 16) * SLEEP_MS - HOUR_MS),
      () => add(MAILS, ['delayed', 'delayed', 'delayed', 'removed'], prng.pick(LONG_DELAYS_MS)),
      () => add(STORES.waiting, ['waiting', 'waiting', 'waiting', 'removed'], 0),
      () => this.#publish(client, 'unread'),
      async () => {
        await this.#publish(client, 'retained');
        await insist(io, () => client.admin().resetOffsets(STORES.retained, STORES.retained, 'last'));
      },
    ];
    for (const send of prng.shuffle(sends)) if (prng.chance(share)) await send();
  }

  /** @param fates of which each job draws one */
  async #add(client: LedgerClient, io: Io, topic: string, fates: readonly Fate[], delayMs: number): Promise<void> {
    const prng = this.#prng;
    const producer = prng.chance(0.5) ? { compressMsgBodyOverHowmuch: 1 } : { compressType: 'none' as const };
    const queue = client.jobs(topic, { producer });
    const drafts = Array.from({ length: prng.between(1, 6) }, () => this.#draft(prng.pick(fates)));
    const options = delayMs > 0 ? { delayMs } : { keepResult: topic === MAILS && prng.chance(0.3) };
    const jobs = await queue.addMany(drafts.map((draft) => ({ ...draft, ...options })));

    for (const [
      at,
      {
        tag,
        keys: [mark],
      },
    ] of drafts.entries()) {
      const msgId = jobs[at]?.msgId as string;
      this.#batches.set(mark, `in [${drafts.map((draft) => draft.tag)}] with a delay of ${delayMs / HOUR_MS} h`);
      if (tag === 'delayed') this.#delayedIds.push(msgId);
      if (['finished', 'reminded', 'discarded', 'dead'].includes(tag))
        this.#dueMs.set(mark, io.clock.wallMs() + delayMs);
      if (tag === 'removed') await this.#remove(client, io, topic, msgId, mark);
    }
  }

  async #remove(client: LedgerClient, io: Io, topic: string, msgId: string, mark: string): Promise<void> {
    if (!(await insist(io, () => client.jobs(topic).remove(msgId))))
      throw new Violation('backlog deleted', `${mark} cannot be removed`);
    this.endedMs.set(mark, io.clock.wallMs());
  }

  async #publish(client: LedgerClient, fate: 'unread' | 'retained'): Promise<void> {
    await client.producer().send({ ...this.#draft(fate), topic: STORES[fate] });
  }

  #draft(tag: Fate): Draft {
    const mark = markOf(this.#drafts.size);
    const draft = { body: mark.repeat(this.#prng.pick([2, 20, 200])), tag, keys: [mark] as const };
    this.#drafts.set(mark, draft);
    return draft;
  }

  /** Runs the mails that are due. */
  async work(client: LedgerClient, io: Io): Promise<void> {
    if (!this.hasDueMails(io.clock.wallMs())) return;

    const discarded: ReceivedMessage[] = [];
    const ended: ReceivedMessage[] = [];
    const handler = (job: PoppedMessage): string => {
      const mark = this.#check(job);
      // The beginning of an error is its reason, and the rest goes to its stack.
      const error = `no address for ${mark}`.padEnd(MAX_REASON) + mark;
      job.log('mailing %s', mark);
      if (job.tag === 'finished' && job.attempts === 0) throw new Error(error);

      this.#dueMs.delete(mark);
      ended.push(job);
      if (job.tag === 'discarded') discarded.push(job);
      if (job.tag === 'dead' || job.tag === 'discarded') throw new NonRetryableError(error);
      this.endedMs.set(mark, io.clock.wallMs());
      return 'sent';
    };
    const options = { onError: () => {}, retryBackoffBaseMs: 50 };
    const worker = await insist(io, () => client.jobs(MAILS).work(handler, options));
    while (this.hasDueMails(io.clock.wallMs())) await sleep(io, 100);
    await worker.close();

    for (const job of ended) await this.#countQuotes(client, io, job);
    for (const { msgId, keys } of discarded) await this.#remove(client, io, MAILS, msgId, keys[0] as string);
  }

  async #countQuotes(client: LedgerClient, io: Io, { msgId, keys }: ReceivedMessage): Promise<void> {
    const events = (await insist(io, () => client.jobs(MAILS).history(msgId)))?.events ?? [];
    const quotes = (field: 'stack' | 'text'): boolean =>
      events.some((event) => event[field]?.includes(keys[0] as string));
    if (quotes('stack') && quotes('text')) this.quotedJobs++;
  }

  /** Each message that was to stay must still arrive. @throws Violation */
  async readAll(client: LedgerClient, io: Io): Promise<void> {
    const owed = new Set(this.marksOf('dead', 'delayed', 'waiting', 'unread', 'retained'));
    const handler = (message: ReceivedMessage): void => void owed.delete(this.#check(message));

    for await (const { message, reason } of client.admin().deadLetters(MAILS)) {
      if (reason?.includes(message.keys[0] as string) === true) handler(message);
    }
    for (const msgId of this.#delayedIds) await insist(io, () => client.jobs(MAILS).runNow(msgId));
    for (const topic of [MAILS, STORES.waiting]) await insist(io, () => client.jobs(topic).work(handler));
    const topics = [STORES.unread, STORES.retained];
    await insist(io, () => client.consumer({ group: 'late', topics, consumeFromWhere: 'first', handler }).start());

    for (const endMs = io.clock.monotonicMs() + PHASE_MS / 2; owed.size > 0; await sleep(io, 100)) {
      if (io.clock.monotonicMs() < endMs) continue;
      throw new Violation('backlog deleted', [...owed].map((mark) => `${mark} (${this.describe(mark)})`).join());
    }
  }

  describe(mark: string): string {
    return `${this.#drafts.get(mark)?.tag}, ${this.#batches.get(mark) ?? 'alone'}`;
  }

  /** @returns its mark @throws Violation */
  #check(message: ReceivedMessage): string {
    const mark = message.keys[0] as string;
    const draft = this.#drafts.get(mark);
    if (draft?.body !== message.text() || draft.tag === 'removed')
      throw new Violation('fabricated', `${mark} (${draft?.tag}) has another body, or was removed`);
    return mark;
  }
}

/** Waits until the marks are on no disk. @throws Violation */
async function untilGone(group: SmallDisks, service: Service, marks: readonly string[]): Promise<void> {
  for (const disk of group.disks) {
    // A standby is behind, and a replica that has crashed is catching up.
    for (let tries = 1; ; tries++) {
      const found = marksOn(disk);
      const mark = marks.find((each) => found.has(each));
      if (mark === undefined) break;

      const what = `${mark} (${service.describe(mark)}) is in ${found.get(mark)} on ${disk.name}`;
      if (tries === 30) throw new Violation('not erased', `${what}, and its 7 days end before the next check`);
      await group.runFor(1_000);
    }
  }
}

/** Proves that the search can see the messages, wherever they lie by now. @throws Violation */
function checkPresent(group: SmallDisks, service: Service): void {
  for (const disk of group.disks) {
    const found = marksOn(disk);
    const lost = service.marksOf(...FATES.slice(4)).find((mark) => !found.has(mark));
    if (lost !== undefined)
      throw new Violation('backlog deleted', `${lost} (${service.describe(lost)}) is not on ${disk.name}`);
  }
}

/** @param hasLimit whether `retentionBytes` is set @throws Violation */
export async function quietWeeks(seed: number, hasLimit = seed % 4 < 2): Promise<void> {
  const prng = new Prng(seed);
  const volumes = Array<number>(prng.chance(0.6) ? 1 : 3).fill(prng.between(20, 32));
  const settings = { retentionBytes: hasLimit ? RETENTION_BYTES : 0 };
  const group = new SmallDisks(seed, volumes, seed % 2 === 1, settings);
  const service = new Service(prng.fork());
  const share = prng.pick([0.05, 0.3]);
  const promotionWake = prng.between(WORKING_WAKES, 3 * WORKING_WAKES);

  const promote = async (): Promise<void> => {
    if (group.hasStandby) await group.runFor(STATUS_MS);
    await group.promoteStandby(prng.chance(0.5));
  };

  await group.installStandby();
  await group.act('the set-up', PHASE_MS, (client, io) => service.setUp(client, io));
  if (prng.chance(0.7)) await group.act('the reminders', PHASE_MS, (client) => service.addBallast(client));

  for (let wake = 0; wake < WORKING_WAKES || service.hasMails || service.endedMs.size > 0; wake++) {
    const sends = wake === 0 || (wake < WORKING_WAKES && prng.chance(0.6));
    if (sends || service.hasDueMails(group.wallMs)) {
      await group.act('the work', PHASE_MS, async (client, io) => {
        if (sends) await service.send(client, io, wake === 0 ? 1 : share);
        await service.work(client, io);
      });
    }

    const due = [...service.endedMs].filter(([, endedMs]) => endedMs + PROMISED_MS < group.wallMs + SLEEP_MS);
    if (due.length > 0)
      await untilGone(
        group,
        service,
        due.map(([mark]) => mark),
      );
    for (const [mark] of due) service.endedMs.delete(mark);

    if (wake === promotionWake) await promote();
    if (wake === 0 || prng.chance(0.2)) group.crashAtNextEnding();
    await group.skip(SLEEP_MS);
    await group.untilRetentionRests(PHASE_MS);
  }

  await group.resumeStandby();
  await group.allCatchUp(PHASE_MS);
  checkPresent(group, service);
  await promote();
  await group.act('all else arrives', PHASE_MS, (client, io) => service.readAll(client, io));
  const hasFailures = service.marksOf('finished', 'discarded', 'dead').length > 0;
  if (hasFailures && service.quotedJobs === 0) throw new Violation('not live', 'no stack or line has quoted a job');
  if (group.crashedEndings === 0) throw new Violation('not live', 'no replica crashed while a segment ended');
}
