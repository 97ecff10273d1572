/** The job queues of a shop: ten incidents among twenty healthy queues that use every feature. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type AddOptions,
  type JobContext,
  type JobQueue,
  LedgerClient,
  type PoppedMessage,
} from '../../../src/index.ts';

const HOUR_MS = 3_600_000;
const QUIET = { onError: (): void => undefined, onSlowHandler: (): void => undefined, consumeTimeoutMs: HOUR_MS };
const PATIENT = { ...QUIET, retryBackoffBaseMs: HOUR_MS, retryBackoffCapMs: HOUR_MS, retryJitter: false };
const HASTY = { ...PATIENT, retryBackoffBaseMs: 100, retryBackoffCapMs: 100 };

interface Plan {
  start(queue: JobQueue, connect: (pod: string) => LedgerClient): Promise<unknown>;
  /** Options of the jobs that arrive all the time; null: none do. */
  readonly job?: ((count: number) => AddOptions) | null;
}

interface Incident extends Plan {
  readonly title: string;
  readonly cause: RegExp;
}

const finish = (): void => undefined;
const hang = (_: unknown, { closing }: JobContext): Promise<unknown> => once(closing, 'abort');
const fail = (text: string): Promise<never> => Promise.reject(new Error(text));
const isOdd = (job: PoppedMessage): boolean => job.text() === 'odd';
const bulk = (queue: JobQueue, length: number, options: AddOptions = {}): Promise<unknown> =>
  queue.addMany(Array.from({ length }, () => ({ body: 'bulk', ...options })));
const tenant = (count: number): AddOptions => ({ orderingKey: `shop-${count % 40}` });
const plain = (queue: JobQueue): Promise<unknown> => queue.work(finish);

export const INCIDENTS: Readonly<Record<string, Incident>> = {
  payouts: { title: 'No worker', cause: /^No worker is connected/, start: (queue) => bulk(queue, 300) },
  receipts: { title: 'Jobs fail', cause: /SMTP 421/, start: (queue) => queue.work(() => fail('SMTP 421'), PATIENT) },
  exports: {
    title: 'Stalled',
    cause: /hangs|are busy/,
    start: (queue) => queue.work(hang, { ...QUIET, concurrency: 2 }),
  },
  parcels: {
    title: 'All jobs postponed',
    cause: /postpone every job/,
    start: (queue) => queue.work((job) => job.giveBack(HOUR_MS)),
  },
  rates: { title: 'All jobs postponed', cause: /backOff/, start: (queue) => queue.work((job) => job.backOff(HOUR_MS)) },
  images: {
    title: 'Unknown tag',
    cause: /^No worker knows.*avif/,
    start: (queue) => queue.work({ jpeg: finish }, QUIET),
    job: (count) => ({ tag: count % 2 === 0 ? 'avif' : 'jpeg' }),
  },
  invoices: {
    title: 'A worker fails',
    cause: /^The worker pod-2\S* fails every job.*ENOSPC/,
    async start(_, connect) {
      for (const pod of ['pod-1', 'pod-2', 'pod-3'])
        await connect(pod)
          .jobs('invoices')
          .work(() => (pod === 'pod-2' ? fail('ENOSPC') : sleep(1_000)), {
            ...HASTY,
            maxAttempts: 100,
            concurrency: 2,
          });
    },
  },
  ledger: {
    title: 'Blocked key',
    cause: /"account-7" is blocked/,
    async start(queue) {
      await bulk(queue, 100, { orderingKey: 'account-7' });
      await queue.work((job) => (job.orderingKey === 'account-7' ? fail('no such account') : undefined), {
        ...PATIENT,
        ordered: 'key',
      });
    },
    job: tenant,
  },
  index: {
    title: 'Behind',
    cause: /"megashop" floods.*ledgermq group fair index/,
    start: (queue) =>
      bulk(queue, 9_000, { orderingKey: 'megashop' }).then(() => queue.work(() => sleep(300), { concurrency: 2 })),
    job: tenant,
  },
  labels: {
    title: 'Behind',
    cause: /Add workers/,
    start: (queue) => bulk(queue, 50).then(() => queue.work(() => sleep(2_000), { concurrency: 1 })),
  },
};

export const HEALTHY: Readonly<Record<string, Plan>> = {
  mails: { start: plain },
  refunds: { start: plain, job: null },
  nightly: { start: (queue) => queue.add('later', { delayMs: HOUR_MS }), job: null },
  hooks: {
    start: (queue) => queue.add('odd').then(() => queue.work((job) => (isOdd(job) ? fail('503') : undefined), PATIENT)),
  },
  videos: {
    start: (queue) =>
      queue.add('odd').then(() => queue.work((job, context) => (isOdd(job) ? hang(job, context) : undefined), QUIET)),
  },
  polls: { start: (queue) => queue.add('odd').then(() => queue.work((job) => job.giveBack(1_000))), job: null },
  crawls: {
    start: (queue) =>
      queue
        .limit({ perKey: { messages: 10, perMs: 60_000 } })
        .then(() => bulk(queue, 500, tenant(0)))
        .then(() => plain(queue)),
    job: tenant,
  },
  sms: {
    start: (queue) =>
      queue
        .limit({ messages: 3, perMs: 1_000 })
        .then(() => bulk(queue, 5_000))
        .then(() => plain(queue)),
  },
  backups: {
    start: (queue) =>
      queue
        .limit({ concurrency: 1 })
        .then(() => bulk(queue, 2_000))
        .then(() => queue.work(() => sleep(300))),
  },
  newsletters: { start: (queue) => queue.pause({ forMs: HOUR_MS }) },
  imports: {
    start: (queue) => bulk(queue, 9_000).then(() => queue.work(() => sleep(300), { concurrency: 2 })),
    job: null,
  },
  albums: {
    async start(queue) {
      await queue.add('odd');
      await bulk(queue, 8, { after: [await queue.add('cover', { keepResult: true, delayMs: HOUR_MS })] });
      await queue.work((job) => (job.attempts === 0 ? fail('an old error') : undefined), HASTY);
    },
    job: null,
  },
  reports: {
    async start(queue) {
      await queue.add('{"month":"March"}', { keepResult: true, keys: ['march'] });
      await queue.work(async (job) => {
        if (job.attempts < 2) await fail(`timeout ${job.attempts + 1}`);
        await job.setProgress({ percent: 100 });
        return { pages: 12 };
      }, HASTY);
    },
    job: null,
  },
  reminders: { start: plain, job: () => ({ delayMs: 5_000 }) },
  codes: { start: plain, job: () => ({ ttlMs: 60_000 }) },
  syncs: { start: plain, job: (count) => ({ dedupKey: `user-${count >> 2}` }) },
  notices: { start: plain, job: (count) => ({ priority: count % 4 }) },
  tracking: { start: (queue) => queue.work(finish, { ordered: 'key' }), job: tenant },
  digests: { start: (queue) => queue.work({ batchHandler: finish, batchSize: 50, batchWaitMs: 3_000 }) },
  cleanups: { start: (queue) => queue.setSchedule('sweep', { everyMs: 2_000 }).then(() => plain(queue)), job: null },
};

/** Starts all workers, and adds two jobs a second to each queue. */
export async function openShop(
  login: ConstructorParameters<typeof LedgerClient>[0],
  stack: AsyncDisposableStack,
): Promise<void> {
  const connect = (clientId: string): LedgerClient =>
    stack.use(new LedgerClient({ ...login, clientId, logger: false }));
  const client = connect('shop');
  await client.admin().createTopic('notices', { priorities: 4 });
  for (const [name, { start, job = (): AddOptions => ({}) }] of Object.entries({ ...INCIDENTS, ...HEALTHY })) {
    const queue = client.jobs(name);
    await queue.register();
    await start(queue, connect);
    let count = 0;
    if (job !== null) stack.use(setInterval(() => void queue.add(`{"order":${count}}`, job(count++)), 500));
  }
}
