/** The consumers of the stream of orders. Each reader must get every event. */
import type { ConsumerOptions, ReceivedMessage } from '../../../src/index.ts';
import type { Worker } from '../worker.ts';

export const ORDERS = 'orders';

export interface OrderEvent {
  readonly id: string;
  /** In each reader that retries. */
  readonly failsOnce: boolean;
}

export interface Reader {
  /** In the account. */
  readonly name: string;
  readonly kind: 'ordered' | 'concurrent' | 'broadcasting' | 'loop';
  readonly group: string;
  /** It runs in the workers whose name begins with this. */
  readonly workers: string;
}

/** An operator pauses it until the days have passed, so retention must keep its backlog. */
export const ACCOUNTING: Reader = { name: 'accounting', kind: 'ordered', group: 'accounting', workers: 'deployed' };

export const READERS: readonly Reader[] = [
  ACCOUNTING,
  { name: 'billing', kind: 'ordered', group: 'billing', workers: 'deployed' },
  { name: 'search', kind: 'concurrent', group: 'search', workers: 'deployed' },
  { name: 'history', kind: 'loop', group: 'history', workers: 'lasting' },
  { name: 'cache-1', kind: 'broadcasting', group: 'caches', workers: 'lasting-1' },
  { name: 'cache-2', kind: 'broadcasting', group: 'caches', workers: 'lasting-2' },
];

const OPTIONS = {
  ordered: { ordered: true },
  concurrent: {},
  broadcasting: { messageModel: 'broadcasting' },
  loop: {},
} as const satisfies Record<Reader['kind'], Partial<ConsumerOptions>>;

export async function startReaders(worker: Worker): Promise<void> {
  await Promise.all(READERS.filter(({ workers }) => worker.name.startsWith(workers)).map((reader) => start(worker, reader)));
}

async function start(worker: Worker, reader: Reader): Promise<void> {
  const options = { ...OPTIONS[reader.kind], topic: ORDERS, group: reader.group, onError: worker.journal.errorsOf(reader.name) };
  const handler = (message: ReceivedMessage): Promise<void> => handle(worker, reader, message);
  if (reader.kind !== 'loop') return void (await worker.client.consumer({ ...options, handler }).start());

  const loop = async (): Promise<void> => {
    for await (const message of worker.client.consumer(options)) await handler(message);
  };
  // A rejection is unhandled, and so ends the run.
  void loop();
}

async function handle(worker: Worker, { name, kind }: Reader, message: ReceivedMessage): Promise<void> {
  const { id, failsOnce } = message.data as OrderEvent;
  const end = worker.journal.begin({ id, queue: name, tag: '', brokerName: message.brokerName, attempt: message.reconsumeTimes + 1 });
  await worker.takeAMoment();

  const { flags } = worker.setup;
  const hasFailed = `${id}.${name}`;
  const retries = kind === 'ordered' || kind === 'concurrent';
  if (!failsOnce || !retries || flags.has(hasFailed)) return end('finished');
  flags.add(hasFailed);
  end('failed');
  throw new Error('the database is down');
}
