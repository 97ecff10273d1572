/** Queues of a fixed length that several rows share, and the rows that run one call on a small and on a large one. */
import type { JobQueue } from '../../src/index.ts';
import { type Bull, type BullQueue, bullJobs } from './bullmq.ts';
import { call, urlOf } from './http.ts';
import { drain, type Ours } from './ours.ts';
import type { Row } from './row.ts';
import { bodyOf, rateOfLoops, times } from './work.ts';

export const SMALL_JOBS = 1_000;
const LARGE_JOBS = 100_000;
/** BullMQ would need longer to fill its queues than all rows take. The smaller queue is in its favour. */
const MOST_BULLMQ_JOBS = 10_000;
/** A prime, so that steps of this size reach each job of a queue once. */
const STRIDE = 7_919;
const WARMING_CALLERS = 4;

export const keyOf = (at: number): string => `key-${at}`;

/** A queue of numbered jobs, each with a key of its own. */
export class Stock<Queue> {
  readonly queue: Queue;
  /** Before the first job was added. */
  readonly sinceMs: number;
  readonly #ids: readonly string[];
  #drawn = 0;

  constructor(queue: Queue, ids: readonly string[], sinceMs: number) {
    this.queue = queue;
    this.sinceMs = sinceMs;
    this.#ids = ids;
  }

  /** Rows that remove jobs have then changed the queue's length. */
  get isWorn(): boolean {
    return 4 * this.#drawn > this.#ids.length;
  }

  /** Another job at each call, from anywhere in the queue. */
  draw(): { readonly id: string; readonly key: string } {
    const at = (++this.#drawn * STRIDE) % this.#ids.length;
    return { id: this.#ids[at] as string, key: keyOf(at) };
  }
}

type State = 'waiting' | 'finished';

/** Keeps one stock for each system, state and length. */
function shared<System extends object, Queue>(
  fill: (system: System, state: State, jobs: number) => Promise<Stock<Queue>>,
): typeof fill {
  const bySystem = new WeakMap<System, Map<string, Stock<Queue>>>();
  return async (system, state, jobs) => {
    const stocks = bySystem.getOrInsertComputed(system, () => new Map());
    const name = `${state} ${jobs}`;
    const known = stocks.get(name);
    if (known !== undefined && (state === 'finished' || !known.isWorn)) return known;

    const stock = await fill(system, state, jobs);
    stocks.set(name, stock);
    return stock;
  };
}

const ourStock = shared(async (ours: Ours, state, jobs) => {
  const sinceMs = Date.now();
  const queue = await ours.newQueue();
  const added = await queue.addMany(times(jobs, (at) => ({ body: bodyOf(at), keys: [keyOf(at)] })));
  if (state === 'finished') await drain(queue, jobs);

  const ids = added.map(({ msgId }) => msgId);
  return new Stock(queue, ids, sinceMs);
});

const bullStock = shared(async (bull: Bull, state, jobs) => {
  const sinceMs = Date.now();
  const queue = await bull.newQueue();
  const added = await queue.addBulk(bullJobs(jobs, () => ({ removeOnComplete: false })));
  if (state === 'finished') await bull.drain(queue, jobs);

  const ids = added.map(({ id }) => id);
  return new Stock(queue, ids, sinceMs);
});

/** The loads of one caller end before V8 has compiled the lookup of a job, and the way of a request over HTTP. */
const WARM_LOOKUPS: Row = {
  name: 'warm-lookups',
  title: 'the warm-up of all calls',
  size: 10_000,
  async ours(ours, size) {
    const stock = await ourStock(ours, 'finished', SMALL_JOBS);
    const url = await urlOf(ours, stock.queue);
    return await rateOfLoops(WARMING_CALLERS, size, async () => {
      const { id } = stock.draw();
      await stock.queue.history(id);
      await call('GET', `${url}/jobs/${id}/history`);
    });
  },
  async bullmq(bull, size) {
    const stock = await bullStock(bull, 'finished', SMALL_JOBS);
    return await rateOfLoops(WARMING_CALLERS, size, () => stock.queue.getJob(stock.draw().id));
  },
};

type StockLoad<Queue, Means> = (stock: Stock<Queue>, size: number, means: Means) => Promise<number>;

/** A call whose cost should not depend on the length of the queue. */
export interface Call extends Pick<Row, 'name' | 'title' | 'size'> {
  /** Of the queue's jobs. */
  readonly state: State;
  readonly node: StockLoad<JobQueue, Ours>;
  /** Gets the URL of the queue. */
  readonly http?: StockLoad<JobQueue, string>;
  readonly bullmq?: StockLoad<BullQueue, Bull>;
}

/** Two rows for each interface. The small queue is the plain path of the large one. */
export function rowsOf({ name, title, size, state, node, http, bullmq }: Call): Row[] {
  const pairOf = (pairName: string, pairTitle: string, load: StockLoad<JobQueue, Ours>): Row[] => {
    const rowOf = (rowName: string, jobs: number): Row => ({
      name: rowName,
      title: `${pairTitle}; ${jobs.toLocaleString('en')} ${state} jobs`,
      size,
      warmUp: WARM_LOOKUPS,
      ours: async (ours, count) => load(await ourStock(ours, state, jobs), count, ours),
      ...(bullmq && {
        bullmq: async (bull, count) =>
          bullmq(await bullStock(bull, state, Math.min(jobs, MOST_BULLMQ_JOBS)), count, bull),
      }),
    });
    const small = rowOf(pairName, SMALL_JOBS);
    return [small, { ...rowOf(`${pairName}-large`, LARGE_JOBS), plain: small }];
  };

  const inNode = pairOf(name, title, node);
  if (http === undefined) return inNode;
  const overHttp: StockLoad<JobQueue, Ours> = async (stock, count, ours) =>
    http(stock, count, await urlOf(ours, stock.queue));
  return [...inNode, ...pairOf(`${name}-http`, 'the same over HTTP', overHttp)];
}
