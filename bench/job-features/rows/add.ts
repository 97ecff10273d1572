import type { AddOptions } from '../../../src/index.ts';
import { addInBulks, type Bull, bullJobs, checkBullCounts } from '../bullmq.ts';
import { checkCounts, type Ours } from '../ours.ts';
import type { Load, Row } from '../row.ts';
import { BODY_BYTES, bodyOf, rateOf, rateOfLoops, times } from '../work.ts';

const HOUR_MS = 3_600_000;
const TRANSACTIONS = 256;

function adding(optionsOf: (at: number) => AddOptions, sizeBytes: number = BODY_BYTES): Load<Ours> {
  return async (ours, size) => {
    const queue = await ours.newQueue();
    const jobs = times(size, (at) => ({ body: bodyOf(at, sizeBytes), ...optionsOf(at) }));
    const rate = await rateOf(size, () => queue.addMany(jobs));
    await checkCounts(queue, { [optionsOf(0).delayMs === undefined ? 'waiting' : 'delayed']: size });
    return rate;
  };
}

function bullAdding(optionsOf: (at: number) => object, sizeBytes: number = BODY_BYTES): Load<Bull> {
  return async (bull, size) => {
    const queue = await bull.newQueue();
    const jobs = bullJobs(size, (at) => ({ data: bodyOf(at, sizeBytes), ...optionsOf(at) }));
    const rate = await rateOf(size, () => addInBulks(queue, jobs));
    await checkBullCounts(queue, { ['delay' in optionsOf(0) ? 'delayed' : 'waiting']: size });
    return rate;
  };
}

const none = (): object => ({});

export const PLAIN_ADD: Row = {
  name: 'add-plain',
  title: '`addMany()`',
  size: 100_000,
  ours: adding(none),
  bullmq: bullAdding(none),
  bullmqShare: 0.1,
};

export const ADD_ROWS: readonly Row[] = [
  PLAIN_ADD,
  {
    name: 'add-20k',
    title: '`addMany()`, bodies of 20 KiB',
    size: 1_500,
    ours: adding(none, 20 * 1024),
    bullmq: bullAdding(none, 20 * 1024),
  },
  {
    name: 'add-1m',
    title: '`addMany()`, bodies of 1 MiB',
    size: 40,
    ours: adding(none, 1024 * 1024),
    bullmq: bullAdding(none, 1024 * 1024),
  },
  {
    name: 'dedup',
    title: '`addMany()` with `dedupKey`',
    size: 25_000,
    plain: PLAIN_ADD,
    ours: adding((at) => ({ dedupKey: `key-${at}` })),
    bullmq: bullAdding((at) => ({ jobId: `key-${at}` })),
    bullmqShare: 0.4,
  },
  {
    name: 'dedup-until',
    title: "`addMany()` with `dedupUntil: 'finished'`",
    size: 15_000,
    plain: PLAIN_ADD,
    ours: adding((at) => ({ dedupKey: `key-${at}`, dedupUntil: 'finished' })),
    bullmq: bullAdding((at) => ({ deduplication: { id: `key-${at}` } })),
    bullmqShare: 0.5,
  },
  {
    name: 'delays',
    title: '`addMany()` with delays that differ',
    size: 10_000,
    plain: PLAIN_ADD,
    ours: adding((at) => ({ delayMs: HOUR_MS + at })),
    bullmq: bullAdding((at) => ({ delay: HOUR_MS + at })),
  },
  {
    name: 'transactions',
    title: `${TRANSACTIONS} transactions at a time`,
    size: 20_000,
    plain: PLAIN_ADD,
    async ours(ours, size) {
      const queue = await ours.newQueue();
      const topic = queue.name;
      await using producer = ours.client.transactionProducer({
        group: topic,
        checkLocalTransaction: async () => 'commit',
      });

      const rate = await rateOfLoops(TRANSACTIONS, size, (at) =>
        producer.sendInTransaction({ topic, body: bodyOf(at) }, async () => 'commit'),
      );
      await checkCounts(queue, { waiting: size });
      return rate;
    },
  },
];
