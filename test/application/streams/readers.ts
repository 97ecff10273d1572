/** The consumers of the stream of orders. Each reader must get every event. */
import type { ConsumerOptions, MessageQueue, ReceivedMessage } from '../../../src/index.ts';
import { sleep } from '../../../src/io/waits.ts';
import { sorted, spoil } from '../habits.ts';
import type { Outcome } from '../journal.ts';
import { SLOW_MS, SLOW_READERS, stallOf } from '../stalls.ts';
import type { Worker } from '../worker.ts';

export const ORDERS = 'orders';

export interface OrderEvent {
  readonly id: string;
  /** In each reader that retries. It fails an atomic batch until it comes alone. */
  readonly failsOnce: boolean;
}

export interface Reader {
  /** In the account. */
  readonly name: string;
  readonly kind: 'ordered' | 'concurrent' | 'broadcasting' | 'loop' | 'singlyFailingBatches' | 'atomicBatches';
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
  { name: 'history', kind: 'loop', group: 'history', workers: 'deployed' },
  { name: 'mailer', kind: 'singlyFailingBatches', group: 'mailer', workers: 'deployed' },
  { name: 'warehouse', kind: 'atomicBatches', group: 'warehouse', workers: 'deployed' },
  { name: 'cache-1', kind: 'broadcasting', group: 'caches', workers: 'lasting-1' },
  { name: 'cache-2', kind: 'broadcasting', group: 'caches', workers: 'lasting-2' },
];

const OPTIONS = {
  ordered: { ordered: true },
  concurrent: {},
  broadcasting: { messageModel: 'broadcasting' },
  loop: {},
  singlyFailingBatches: { batchSize: 10, batchWaitMs: 2_000 },
  atomicBatches: { batchSize: 8, batchWaitMs: 2_000, ordered: true },
} as const satisfies Record<Reader['kind'], Partial<ConsumerOptions>>;

export const batchWaitOf = (kind: Reader['kind']): number =>
  (OPTIONS[kind] as Partial<ConsumerOptions>).batchWaitMs ?? 0;

export async function startReaders(worker: Worker, readers: readonly Reader[]): Promise<void> {
  await Promise.all(
    readers.filter(({ workers }) => worker.name.startsWith(workers)).map((reader) => start(worker, reader)),
  );
}

async function start(worker: Worker, reader: Reader): Promise<void> {
  const options = {
    ...OPTIONS[reader.kind],
    topic: ORDERS,
    group: reader.group,
    onError: worker.journal.errorsOf(reader.name),
  };
  const consumer = worker.client.consumer({ ...options, ...programOf(worker, reader) });
  if (reader.kind !== 'loop') return consumer.start();

  const loop = async (): Promise<void> => {
    for await (const message of consumer) {
      await handle(worker, reader, message);
      await message.ack();
    }
  };
  // A rejection is unhandled, and so ends the run.
  void loop();
}

function programOf(worker: Worker, reader: Reader): Partial<ConsumerOptions> {
  const handler = (message: ReceivedMessage, token?: number): Promise<void> => handle(worker, reader, message, token);
  switch (reader.kind) {
    case 'loop':
      return {};
    case 'singlyFailingBatches':
      return {
        batchHandler: (messages) =>
          Promise.all(sorted(messages).map((message) => handler(message).catch(message.fail))),
      };
    case 'atomicBatches':
      return { batchHandler: (messages, { fencingToken }) => insertAll(worker, reader, messages, fencingToken) };
    case 'ordered':
      return withStateOfQueues(worker, reader, handler);
    default:
      return { handler: (message) => handler(message) };
  }
}

/** Loads a state for each queue that it gets, and drops it when the queue goes. */
function withStateOfQueues(
  worker: Worker,
  { name }: Reader,
  handler: (message: ReceivedMessage, token: number) => Promise<void>,
): Partial<ConsumerOptions> {
  const loaded = new Set<string>();
  const keyOf = ({ brokerName, queueId }: MessageQueue): string => `${brokerName}/${queueId}`;
  const expectLoaded = (queue: MessageQueue, isExpected: boolean): string => {
    const key = keyOf(queue);
    if (loaded.has(key) !== isExpected)
      worker.journal.errorsOf(name)(new Error(`the state of ${key} is ${isExpected ? 'missing' : 'stale'}`));
    return key;
  };
  return {
    async onAssigned(queues) {
      await worker.takeAMoment();
      for (const queue of queues) loaded.add(expectLoaded(queue, false));
    },
    async onRevoked(queues) {
      for (const queue of queues) loaded.delete(expectLoaded(queue, true));
      await worker.takeAMoment();
    },
    handler(message, { queue, fencingToken }) {
      expectLoaded(queue, true);
      return handler(message, fencingToken);
    },
  };
}

function begin(
  { journal }: Worker,
  { name }: Reader,
  message: ReceivedMessage,
  token?: number,
): (outcome: Outcome) => void {
  const { data, brokerName, reconsumeTimes } = message;
  spoil(message, journal.errorsOf(name));
  return journal.begin({
    id: (data as OrderEvent).id,
    queue: name,
    tag: '',
    brokerName,
    attempt: reconsumeTimes + 1,
    token,
  });
}

async function handle(worker: Worker, reader: Reader, message: ReceivedMessage, token?: number): Promise<void> {
  const { id, failsOnce } = message.data as OrderEvent;
  const { orderingKey } = message;
  const end = begin(worker, reader, message, token);
  await worker.takeAMoment();

  const { clock, flags } = worker.setup;
  if (flags.has(SLOW_READERS)) await sleep(clock, SLOW_MS);

  const hasFailed = `${id}.${reader.name}`;
  const retries = reader.kind !== 'loop';
  const isStalled = reader.kind === 'ordered' && flags.has(stallOf(orderingKey));
  if (!isStalled && (!failsOnce || !retries || flags.has(hasFailed))) return end('finished');
  flags.add(hasFailed);
  end('failed');
  throw new Error('the database is down');
}

/** One statement stores all rows or none. So this reader gets on only if failed batches are split. */
async function insertAll(
  worker: Worker,
  reader: Reader,
  messages: readonly ReceivedMessage[],
  token: number,
): Promise<void> {
  await worker.takeAMoment();
  const isRefused = messages.length > 1 && messages.some(({ data }) => (data as OrderEvent).failsOnce);
  for (const message of messages) begin(worker, reader, message, token)(isRefused ? 'failed' : 'finished');
  if (isRefused) throw new Error('the statement is too large');
}
