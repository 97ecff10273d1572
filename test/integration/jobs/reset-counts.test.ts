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
