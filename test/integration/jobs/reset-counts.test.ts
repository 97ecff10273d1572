import { expect, test } from 'vitest';
import { simulate } from './cluster.ts';

test.each([
  ['first', { repeats: 9, skips: 0 }],
  ['last', { repeats: 0, skips: 1 }],
] as const)('a reset to the %s job counts the finished jobs behind a retry', (to, counts) =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    const admin = app.admin();
    await admin.createTopic('mails', { queues: 1 });
    await admin.setGroupSettings('mails', { retryDelaysMs: [3_600_000] });
    const mails = app.jobs('mails');
    await mails.addMany(Array.from({ length: 10 }, (_, i) => ({ body: `${i}` })));
    await mails.work((job) => (job.text() === '0' ? Promise.reject(new Error('down')) : undefined), {
      onError: () => {},
    });
    await sleep(2_000);

    for (const dryRun of [true, false])
      expect((await admin.resetOffsets('mails', 'mails', to, { dryRun })).queues).toMatchObject([counts]);
  }),
);

test('a reset to a time moves no queue if it would skip an unfinished job, unless it is forced', () =>
  simulate(1, ['a', 'b'], async ({ client, sleep, options }) => {
    const app = client();
    const admin = app.admin();
    await admin.createTopic('mails', { queues: 2 });
    const mails = app.jobs('mails');
    let runs = 0;
    await mails.work((job) => (job.text() === 'postponed' ? job.giveBack(3_600_000) : void runs++));
    const postponed = await mails.add('postponed');
    await sleep(5_000);
    const timeMs = Math.floor(options.io.clock.wallMs()) - 2_000;
    for (let i = 0; i < 8; i++) await mails.add('recent');

    const after = async (reset: Promise<unknown>): Promise<unknown[]> => {
      const outcome = await reset.then(() => 'done', String);
      await sleep(2_000);
      return [outcome, runs, (await mails.state(postponed))?.state];
    };
    await sleep(2_000);
    expect(await after(admin.resetOffsets('mails', 'mails', { timeMs }))).toEqual([
      expect.stringMatching(/would skip 1 unfinished message .*force/),
      8,
      'waiting',
    ]);
    expect(await after(admin.resetOffsets('mails', 'mails', { timeMs: 0 }))).toEqual(['done', 16, 'waiting']);
    const forced = admin.resetOffsets('mails', 'mails', { timeMs }, { force: true });
    expect(await after(forced)).toEqual(['done', 24, 'unknown']);
  }));
