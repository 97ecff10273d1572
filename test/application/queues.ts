/**
 * The application's job queues. Each kind exists twice: in one broker group, as a new queue is, and spread over all of
 * them.
 */
import { z } from 'zod';
import { type BatchWorkOptions, defineTopic, type GroupLimit, type TypedTopic } from '../../src/index.ts';

export const BROKER_GROUPS = ['a', 'b', 'c'];
/** A queue with a job and no worker. */
export const DESERTED = 'deserted';
export const TENANT_CONCURRENCY = 3;
export const KEY_RATE = { messages: 1, perMs: 2_000 };
export const NEWSLETTER_RATE = { messages: 2, perMs: 1_000 };
export const INVOICE_LIMIT = { messages: 30, perMs: 1_000, concurrency: 6 };

interface QueueSettings {
  /** Options of its workers. With `batchSize`, they have a batch handler. */
  readonly work?: Pick<BatchWorkOptions, 'concurrency' | 'ordered' | 'batchSize' | 'batchWaitMs'>;
  readonly limit?: (brokerGroups: number) => GroupLimit;
  readonly priorities?: number;
  /** Its workers are not deployed during the work, because their jobs would start from the beginning each time. */
  readonly hasLongJobs?: true;
  /** With `work`, it has Node workers, too. */
  readonly hasHttpWorkers?: true;
  /** Its workers may add jobs to it. */
  readonly isAddedToByHandlers?: true;
}

const KINDS = {
  mails: {},
  archives: {},
  hooks: { limit: () => ({ perKey: { concurrency: TENANT_CONCURRENCY } }) },
  tracking: { work: { ordered: 'key' } },
  digests: { work: { batchSize: 50, batchWaitMs: 100, concurrency: 4 } },
  imports: { work: { concurrency: 6 } },
  invoices: { limit: () => INVOICE_LIMIT },
  // With one job at a time in each broker group, handlers begin in the order in which that group delivers.
  notices: { priorities: 4, limit: (brokerGroups) => ({ concurrency: brokerGroups }) },
  newsletters: { priorities: 2, limit: () => NEWSLETTER_RATE },
  renders: { work: { ordered: 'key' } },
  reports: {},
  scans: { work: { concurrency: 2 } },
  uploads: { work: { concurrency: 2 }, limit: () => ({ perKey: { concurrency: TENANT_CONCURRENCY } }) },
  documents: { work: { concurrency: 3 }, isAddedToByHandlers: true },
  // A worker with one handler is often busy when another broker group delivers, and then returns the job.
  texts: { work: { concurrency: 1 }, limit: () => ({ perKey: KEY_RATE }) },
  transcripts: { hasHttpWorkers: true },
  shipments: { hasHttpWorkers: true, work: { ordered: 'key' } },
  videos: { work: { batchSize: 10, batchWaitMs: 1_000, concurrency: 10 }, hasLongJobs: true },
} as const satisfies Record<string, QueueSettings>;

export type QueueKind = keyof typeof KINDS;

/** Most features share these queues, so that each meets the others, with every kind of worker. */
export const SHARED: readonly QueueKind[] = ['mails', 'hooks', 'tracking', 'digests'];

export interface Queue extends QueueSettings {
  readonly kind: QueueKind;
  readonly name: string;
  readonly isSpread: boolean;
  readonly topic: TypedTopic;
}

export const QUEUES: readonly Queue[] = (Object.keys(KINDS) as QueueKind[]).flatMap((kind) =>
  [false, true].map((isSpread) => {
    const name = isSpread ? `${kind}-spread` : kind;
    return { ...KINDS[kind], kind, name, isSpread, topic: defineTopic(name, z.looseObject({ id: z.string() })) };
  }),
);
