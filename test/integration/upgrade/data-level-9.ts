import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { LedgerClient } from '../../../src/index.ts';

/** What data directories have from feature level 9 on. */
export interface Level9Ids {
  /** A waiting job that was removed before its group reached it. */
  readonly removed: string;
}

export const LEVEL_9_TOPICS = { kept: 'level-9', dropped: 'level-9-drops', quiet: 'level-9-quiet' } as const;
export const STOPPED_GROUP = 'stopped';
/** The jobs that the stopped group has not finished. The segment in which they were stored is deleted. */
export const BACKLOG = ['second', 'third'];
/** Each is a write group of its own, so their segment is mostly padding. */
export const QUIET_BODIES = Array.from({ length: 4_200 }, (_, number) => `quiet ${number}`);
/** The first segments are written with a clock that is so far behind. Retention then has to relocate the backlog. */
export const BACKLOG_AGE_MS = 4 * 86_400_000;

const segmentsOf = (dataDir: string): string[] => readdirSync(join(dataDir, 'commitlog'));
export const lastSegmentOf = (dataDir: string): string | undefined =>
  segmentsOf(dataDir)
    .toSorted((a, b) => a.localeCompare(b))
    .at(-1);
export const hasCompressedSegment = (dataDir: string): boolean =>
  segmentsOf(dataDir).some((name) => name.endsWith('.zst'));
export const hasFirstSegment = (dataDir: string): boolean =>
  segmentsOf(dataDir).some((name) => name.startsWith('0'.repeat(20)));

/** A worker finishes the first job of two topics, and stops. One of them keeps its backlog. */
export async function leaveBacklogs(client: LedgerClient): Promise<void> {
  const { kept, dropped } = LEVEL_9_TOPICS;
  for (const topic of [kept, dropped]) {
    await client.admin().createTopic(topic, { queues: 1 });
    for (const body of ['first', ...BACKLOG]) await client.producer().send({ topic, body });
    await using worker = client.popConsumer({ group: STOPPED_GROUP, topic, consumeFromWhere: 'first' });
    await (await worker.pop(1))[0]?.ack();
  }
  await client.admin().setBacklogPolicy(dropped, 'drop');
}

export async function keepLevel9(client: LedgerClient): Promise<Level9Ids> {
  const { kept, quiet } = LEVEL_9_TOPICS;
  const producer = client.producer();
  const { msgId } = await producer.send({ topic: kept, body: 'removed' });
  if (!(await client.admin().removeJob(STOPPED_GROUP, kept, msgId))) throw new Error('the job was not removed');
  await client.admin().createTopic(quiet, { queues: 1 });
  for (const body of QUIET_BODIES) await producer.send({ topic: quiet, body });
  return { removed: msgId };
}
