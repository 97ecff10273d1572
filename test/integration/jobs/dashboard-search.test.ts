/** The dashboard's search finds the job that a key names, and not one of its copies. */
import { expect, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import { messagePage, messagesPage } from '../../../src/dashboard/answers/messages.ts';
import type { MessageRow } from '../../../src/dashboard/api/messages.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { query } from '../../tools/support/dashboard/fake-cluster.ts';
import { type Cluster, simulate } from './cluster.ts';

const DAY_MS = 24 * 3_600_000;
const BROKER_NAMES = ['a', 'b'];

/** A job that has died after three attempts, and two that have finished. */
async function sceneOf(cluster: Cluster) {
  const app = cluster.client();
  await app.admin().createTopic('reports', { queues: 1 });
  await app.admin().setGroupSettings('reports', { retryDelaysMs: [1_000], maxAttempts: 3 });
  const reports = app.jobs('reports');
  const dead = await reports.add('dead', { dedupKey: 'order-9000', keys: ['customer-7'] });
  await reports.add('finished', { dedupKey: 'order-1' });
  await reports.add('namesake', { keys: ['order-9000'] });
  const worker = await reports.work(
    (job) => {
      if (job.text() === 'dead') throw new Error('no such customer');
    },
    { onError: () => {} },
  );
  await cluster.sleep(10_000);
  await worker.close();

  const sources = sourcesOf(clusterOf(openCore(cluster.options, 'dashboard'), []));
  const find = async (fields: Record<string, string>) => (await messagesPage(sources, query(fields))).rows;
  const open = ({ topic, brokerName, queueId, offset }: MessageRow) =>
    messagePage(sources, query({ topic, brokerName, queueId: `${queueId}`, offset: `${offset}` }));
  return { app, reports, dead, find, open };
}

const bodiesOf = (rows: readonly MessageRow[]) => rows.map(({ bodyStart }) => bodyStart?.text).sort();

test('a key finds a dead letter beside its namesake, a finished job, and a retried job once', () =>
  simulate(1, BROKER_NAMES, async (cluster) => {
    const { reports, dead, find, open } = await sceneOf(cluster);
    for (const topic of ['', 'reports']) {
      expect(bodiesOf(await find({ topic, key: 'order-9000' }))).toEqual(['dead', 'namesake']);
      expect(bodiesOf(await find({ topic, key: ' order-9000 ' }))).toEqual(['dead', 'namesake']);
      expect(await find({ topic, key: 'order-1' })).toMatchObject([{ jobs: [{ state: 'finished' }] }]);
    }

    const row = (await find({ key: 'order-9000' })).find(({ msgId }) => msgId === dead.msgId) as MessageRow;
    const { message, job } = await open(row);
    expect(message).toMatchObject({ topic: 'reports', jobs: [{ state: 'deadLetter', attempts: 3 }] });
    expect(job?.history?.events.filter(({ reason }) => reason !== undefined)).toHaveLength(3);

    await reports.retryAll();
    expect(await find({ key: 'customer-7' })).toMatchObject([{ msgId: dead.msgId, jobs: [{ state: 'waiting' }] }]);
  }));

test('a dead letter is found by its key, as a job of its topic, when retention has deleted its message', () =>
  simulate(1, BROKER_NAMES, async (cluster) => {
    const { dead, find, open } = await sceneOf(cluster);
    for (const days of [1, 8, 16]) {
      for (const machine of [...BROKER_NAMES, 'application']) cluster.setClockAhead(machine, days * DAY_MS);
      await cluster.sleep(90_000);
    }
    expect(await find({ key: 'order-1' })).toEqual([]);

    const rows = await find({ key: 'order-9000' });
    const origin = { topic: 'reports', brokerName: dead.brokerName, offset: dead.offset };
    expect(rows).toMatchObject([{ msgId: dead.msgId, origin, jobs: [{ state: 'deadLetter', attempts: 3 }] }]);
    expect(await open(rows[0] as MessageRow)).toMatchObject({ message: { origin }, job: { group: 'reports' } });
  }));
