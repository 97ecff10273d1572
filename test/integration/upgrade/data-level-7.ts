import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { LedgerClient } from '../../../src/index.ts';
import { MIB, until } from '../e2e/test-cluster.ts';

/** Ids of the special messages that data directories have from feature level 7 on. */
export interface Level7Ids {
  /** Neighbours of one batch that failed together, and wait for their retry as one row. */
  readonly series: readonly string[];
}

const FILLER_BYTES = 104 * MIB;
export const USER = { user: 'billing', password: 'correct horse' };
export const PERMISSIONS = [{ resource: 'Topic:orders', actions: ['Pub', 'Sub'] }] as const;
export const DELETED_GROUP = 'former';
export const SERIES = ['first', 'second', 'third'];

/** Writes several segments. */
export async function fillLog(client: LedgerClient, topic: string): Promise<void> {
  const producer = client.producer({ compressType: 'none' });
  const body = new Uint8Array(MIB / 2).fill(1);
  for (let bytes = 0; bytes < FILLER_BYTES; bytes += body.length) await producer.send({ topic, body });
}

export const hasReusedSegment = (dataDir: string): boolean =>
  readdirSync(join(dataDir, 'raft')).some((name) => name.startsWith('reused-'));

/**
 * Uses the features of level 7 that keepSomethingOfEverything() does not use by itself, as it does reasons and
 * remembered answers.
 */
export async function keepLevel7(client: LedgerClient): Promise<Level7Ids> {
  const admin = client.admin();
  const topic = 'level-7';
  await admin.users().create(USER.user, { password: USER.password, permissions: PERMISSIONS });
  await admin.createTopic(topic, { queues: 1 });
  await admin.resetOffset(DELETED_GROUP, { topic, brokerName: 'a', queueId: 0 }, 0);
  await admin.deleteGroup(DELETED_GROUP);

  const producer = client.producer();
  const sent = await Promise.all(SERIES.map((body) => producer.send({ topic, body })));
  let failed = 0;
  const consumer = client.consumer({
    group: 'series',
    topics: [topic],
    consumeFromWhere: 'first',
    handler: (_, context) => {
      failed++;
      context.delayLevelWhenNextConsume = 18;
      throw new Error('on purpose');
    },
    onError: () => undefined,
  });
  await consumer.start();
  await until(
    'the series waits for its retry',
    async () => failed === SERIES.length && (await admin.lag('series')) === 0,
  );
  await consumer.close();

  // Outcomes of one turn share a command.
  const clerks = client.transactionProducer({ group: 'clerks', checkLocalTransaction: async () => 'unknown' });
  const [kept, dropped] = await Promise.all([
    clerks.begin({ topic, body: 'committed' }),
    clerks.begin({ topic, body: 'rolled back' }),
  ]);
  await Promise.all([kept.commit(), dropped.rollback()]);
  return { series: sent.map(({ msgId }) => msgId) };
}
