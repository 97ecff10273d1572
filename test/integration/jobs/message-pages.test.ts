/** The dashboard's pages of messages say what they leave out. */
import { expect, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import { messagePage, messagesPage } from '../../../src/dashboard/answers/messages.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { type Sources, sourcesOf } from '../../../src/dashboard/sources.ts';
import { type DeadLetter, NonRetryableError } from '../../../src/index.ts';
import { query } from '../../tools/support/dashboard/fake-cluster.ts';
import { type Cluster, simulate } from './cluster.ts';

const dashboardOf = ({ options }: Cluster): Sources => sourcesOf(clusterOf(openCore(options, 'dashboard'), []));

test('the page of a replayed job names the newer copy, whose state it shows', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    const mails = app.jobs('mails');
    await mails.create({ queues: 1 });
    await mails.add('original');
    const worker = await mails.work(() => Promise.reject(new NonRetryableError('no')), { onError: () => {} });
    await mails.idle();
    await worker.close();
    const place = { topic: 'mails', brokerName: 'a' };
    const pageAt = (offset: string) => messagePage(dashboardOf(cluster), query({ ...place, queueId: '0', offset }));
    expect(await pageAt('0')).not.toHaveProperty('newerCopy');

    const dead = app.admin().deadLetters('mails');
    await dead.replay((await dead.newest()).letters[0] as DeadLetter, { body: 'edited' });
    expect(await pageAt('0')).toMatchObject({
      content: { text: 'original' },
      jobs: { groups: [{ state: 'waiting' }] },
      newerCopy: { ...place, queueId: 0, offset: 1 },
    });
    expect(await pageAt('1')).not.toHaveProperty('newerCopy');
  }));

test('a row says that further groups may read its message', () =>
  simulate(1, ['a'], async (cluster) => {
    const app = cluster.client();
    await app.admin().createTopic('orders', { queues: 1 });
    await app.producer().send({ topic: 'orders', body: 'x' });
    const addGroups = async (from: number, to: number): Promise<void> => {
      for (let at = from; at < to; at++) await app.admin().resetOffsets(`g${at}`, 'orders', 'first');
    };
    const row = async () => (await messagesPage(dashboardOf(cluster), query({ topic: 'orders' }))).rows[0];

    await addGroups(0, 49);
    expect(await row()).not.toHaveProperty('mayHaveMoreGroups');
    await addGroups(49, 52);
    expect(await row()).toMatchObject({ consumers: { length: 50 }, mayHaveMoreGroups: true });
  }));
