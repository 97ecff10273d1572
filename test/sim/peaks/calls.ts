/** The kinds of calls that a peak is made of, and the consumers behind them. */
import type { AddedJob, LedgerClient } from '../../../src/index.ts';
import type { Io } from '../../../src/io/io.ts';
import { sleep } from '../../../src/io/waits.ts';
import type { Prng } from '../prng.ts';
import type { Accounts } from './accounts.ts';

const DAY_MS = 86_400_000;
const PADDING = 'x'.repeat(1_500);
const BULK_JOBS = 4;
const OLD_JOBS = 200;
/** Longer than a reservation, so that the worker must renew it during the peak. */
const REPORT_MS = 45_000;

/** What all callers share. */
export interface Stock {
  readonly accounts: Accounts;
  /** Jobs of the queue `archive`, which has no worker. */
  readonly waiting: AddedJob[];
  /** Jobs of the queue `calls` that have their results. */
  readonly finished: AddedJob[];
}

/** @param halfDone for a kind that is two calls of the client, of which the first has succeeded */
export type Call = (halfDone: () => void) => Promise<unknown>;

/** @returns the calls of one client, by their kind */
export function callsOf(client: LedgerClient, prng: Prng, { accounts, waiting, finished }: Stock) {
  const mails = client.jobs('mails');
  const calls = client.jobs('calls', { keepResult: true });
  const archive = client.jobs('archive');
  const producer = client.producer();
  const transactions = client.transactionProducer({
    group: 'payments',
    checkLocalTransaction: ({ body }) => (accounts.wasCommitted(idOf(body)) ? 'commit' : 'rollback'),
  });
  const admin = client.admin();
  const store = <T>(send: (body: string) => Promise<T>): Promise<T> => accounts.store((id) => send(`${id} ${PADDING}`));

  return {
    add: () => store((body) => mails.add(body)),
    bulk: () => Promise.all(Array.from({ length: BULK_JOBS }, () => store((body) => mails.add(body)))),
    unique: () => store((body) => mails.add(body, { dedupKey: `key ${idOf(body)}` })),
    // Each has its own time, and so its own batch.
    reminder: () => client.jobs('reminders').add('later', { delayMs: DAY_MS + prng.between(0, 1_000_000) }),
    call: async (halfDone: () => void) => {
      const job = await store((body) => calls.add(body));
      halfDone();
      await calls.result(job);
    },
    // The worker of the second job looks up the end of the first.
    flow: async (halfDone: () => void) => {
      const first = await store((body) => calls.add(body));
      halfDone();
      await store((body) => mails.add(body, { after: [first] }));
    },
    event: () => store((body) => producer.send({ topic: 'events', orderingKey: `key ${prng.between(1, 50)}`, body })),
    transaction: () =>
      store((body) => transactions.sendInTransaction({ topic: 'events', body }, () => accounts.commit(idOf(body)))),
    state: () => archive.state(prng.pick(waiting)),
    get: () => archive.get(prng.pick(waiting)),
    oldResult: () => calls.result(prng.pick(finished)),
    counts: () => archive.counts(),
    list: () => archive.list({ state: 'waiting', limit: 5 }),
    lag: () => admin.lag('tracking'),
  } satisfies Record<string, Call>;
}

export type Kind = keyof ReturnType<typeof callsOf>;
export const SENDS: readonly Kind[] = ['add', 'bulk', 'unique', 'reminder', 'call', 'flow', 'event', 'transaction'];
export const LOOKUPS: readonly Kind[] = ['state', 'get', 'oldResult', 'counts', 'list', 'lag'];

const idOf = (body: string | Uint8Array): number => Number.parseInt(Buffer.from(body).toString('utf8', 0, 12), 10);

export async function createQueues(client: LedgerClient, { waiting, finished }: Stock): Promise<void> {
  const calls = client.jobs('calls', { keepResult: true });
  await calls.create({ queues: 2 });
  for (const name of ['mails', 'archive', 'reminders', 'reports']) await client.jobs(name).create({ queues: 2 });
  await client.admin().createTopic('events', { queues: 4 });

  const old = Array.from({ length: OLD_JOBS }, () => ({ body: 'old' }));
  waiting.push(...(await client.jobs('archive').addMany(old)));
  finished.push(...(await calls.addMany(old)));
  const worker = await calls.work(() => 'done');
  await calls.idle();
  await worker.close();
}

/** The consumers that an application's process may have. Each reports its runs and errors to the accounts. */
export function consumersOf(client: LedgerClient, { clock }: Io, { accounts }: Stock) {
  const onError = (error: unknown): void => accounts.complain(error);
  const handle = ({ body }: { readonly body: Uint8Array }): string => accounts.handled(idOf(body));
  const report = async (job: { readonly body: Uint8Array }): Promise<void> => {
    handle(job);
    await sleep(clock, REPORT_MS);
  };
  const stream = { group: 'tracking', topic: 'events', consumeFromWhere: 'first', onError } as const;

  return {
    mails: () => client.jobs('mails').work(handle, { concurrency: 50, onError }),
    calls: () => client.jobs('calls', { keepResult: true }).work(handle, { concurrency: 50, onError }),
    reports: () => client.jobs('reports').work(report, { concurrency: 10, onError }),
    events: () => client.consumer({ ...stream, handler: (message) => void handle(message) }).start(),
  };
}
