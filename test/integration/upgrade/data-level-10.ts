import { expect } from 'vitest';
import type { LedgerClient } from '../../../src/index.ts';

/** What data directories have from feature level 10 on. */
export interface Level10Ids {
  /** The waiting job that has the key. */
  readonly keyed: string;
}

export const LEVEL_10_TOPIC = 'level-10';
const KEY = { dedupKey: 'export-7', dedupUntil: 'finished' } as const;
const TENANTS = ['flood', 'flood', 'flood', 'quiet'];

/** A registered job queue that is fair, with jobs of two tenants, and a job with a key. */
export async function keepLevel10(client: LedgerClient): Promise<Level10Ids> {
  await client.admin().createTopic(LEVEL_10_TOPIC, { queues: 1 });
  const queue = client.jobs(LEVEL_10_TOPIC);
  await queue.register();
  await queue.limit({ perKey: { concurrency: 1 } });
  await queue.addMany(TENANTS.map((tenant) => ({ body: tenant, orderingKey: tenant })));
  return { keyed: (await queue.add('keyed', { ...KEY, orderingKey: 'other' })).msgId };
}

export async function checkLevel10(client: LedgerClient, { keyed }: Level10Ids): Promise<void> {
  expect(await client.jobs(LEVEL_10_TOPIC).add('twice', KEY)).toMatchObject({ duplicate: true, msgId: keyed });
}

/** Each tenant gets one job at a time. */
export async function finishLevel10(client: LedgerClient): Promise<void> {
  await using worker = client.popConsumer({ group: LEVEL_10_TOPIC, topic: LEVEL_10_TOPIC });
  const bodies: string[] = [];
  while (bodies.length < 3) bodies.push(...(await worker.pop()).map((job) => job.text()));
  expect(bodies.toSorted((a, b) => a.localeCompare(b))).toEqual(['flood', 'keyed', 'quiet']);
}
