/** The dead letters of an ordering key run again in the order in which they died, or stay. */
import { expect, test } from 'vitest';
import { topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { replay } from '../../../src/dashboard/actions/dead-letters.ts';
import type { Sources } from '../../../src/dashboard/sources.ts';
import { type LedgerClient, NonRetryableError } from '../../../src/index.ts';
import { type Cluster, simulate } from './cluster.ts';
import { outage } from './outage.ts';

/** The key `k` has the dead letters `1` and `2` in the broker group `from`, and `3` in `to`, to which it has moved. */
async function movedKey({ client, options, sleep }: Cluster, from: string, to: string) {
  const app = client();
  await app.admin().createTopic('mails', { queues: 1 }, [from]);
  const mails = app.jobs('mails');
  const ran: string[] = [];
  let isDown = true;
  await mails.work(
    (job) => {
      if (isDown) throw new NonRetryableError('down');
      ran.push(job.text());
    },
    { ordered: 'key', onError: () => {} },
  );

  await mails.addMany(['1', '2'].map((body) => ({ body, orderingKey: 'k' })));
  await mails.idle();
  await topicsOf(openCore(options, 'test')).move('mails', to);
  await mails.add('3', { orderingKey: 'k' });
  await mails.idle();
  await sleep(1_000);
  isDown = false;
  return { app, mails, ran };
}

async function inDashboard(app: LedgerClient, retry: boolean) {
  const letters = await Array.fromAsync(app.admin().deadLetters('mails'));
  const list = { forget: () => {} };
  const sources = { cluster: { admin: app.admin() }, lists: { topics: list, groups: list } } as unknown as Sources;
  return replay(sources, { group: 'mails', letters, retry });
}

for (const [from, to] of [
  ['a', 'b'],
  ['b', 'a'],
] as const) {
  test(`a letter stays behind the refused ones of a key that has moved from ${from} to ${to}`, () =>
    simulate(1, ['a', 'b'], async (cluster) => {
      const { app, mails, ran } = await movedKey(cluster, from, to);

      const { retried, refused } = await mails.retryAll();
      expect([retried, ...refused.map(({ error }) => error.code)]).toEqual([0, ...Array(3).fill('QUEUES_CLOSED')]);
      expect(refused[2]?.error.message).toContain(`must not overtake ${refused[0]?.msgId}`);
      expect((await inDashboard(app, true)).replayed).toEqual([]);

      expect(await app.admin().deadLetters('mails').replayAll()).toBe(3);
      await mails.idle();
      await inDashboard(app, false);
      await mails.idle();
      expect(ran.join('')).toBe('123123');
    }));
}

test('a letter that is too large for its retry holds back its key, also in later pages', () => {
  const settings = { maxMessageBytes: 4096 };
  return simulate(
    1,
    ['a'],
    async (cluster) => {
      const { mails, recover, bodies } = await outage(cluster);
      const others = Array.from({ length: 1_100 }, () => ({ body: 'other' }));
      await mails.add('before', { orderingKey: 'k' });
      await mails.add('x'.repeat(2_000), { orderingKey: 'k' });
      await mails.add('behind', { orderingKey: 'k' });
      await mails.idle();
      await mails.addMany(others);
      await mails.idle();
      await mails.add('far behind', { orderingKey: 'k' });
      await recover();
      settings.maxMessageBytes = 1024;
      cluster.kill('a');
      cluster.start('a');

      const { retried, refused } = await mails.retryAll();
      expect(refused.map(({ error }) => error.code)).toEqual(Array(3).fill('MESSAGE_TOO_LARGE'));
      await mails.idle();
      expect([retried, ...new Set(bodies())]).toEqual([others.length + 1, 'before', 'other']);
    },
    settings,
  );
});

test('a letter whose dedupKey a newer job has holds back no other', () =>
  simulate(1, ['a'], async (cluster) => {
    const { mails, recover } = await outage(cluster);
    const unique = { orderingKey: 'k', dedupKey: 'sync', dedupUntil: 'finished' } as const;
    await mails.add('old', unique);
    await mails.add('later', { orderingKey: 'k' });
    await recover();
    await mails.pause();
    await mails.add('new', unique);

    expect(await mails.retryAll()).toMatchObject({ retried: 1, refused: [{ error: { code: 'KEY_TAKEN' } }] });
  }));
