import { expect, onTestFinished, test } from 'vitest';
import { SecureBroker } from '../../reader/secure-broker.ts';

test('an operator sees progress, results and what a job waits for, and removes a job that runs', async () => {
  const broker = await SecureBroker.start();
  onTestFinished(() => broker.stop());
  const printed = async (...args: string[]): Promise<string> => (await broker.cli(...args)).stdout;
  for (const queue of ['parts', 'albums']) await broker.cli('topic', 'create', queue, '--workers');
  const [parts, albums] = [
    broker.client.jobs('parts', { keepResult: true }),
    broker.client.jobs('albums', { keepResult: true }),
  ];
  const [quick, slow] = [await parts.add('quick'), await parts.add('slow')];
  const album = await albums.add('x', { after: [quick, slow] });
  const [running, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  onTestFinished(() => released.resolve());
  await parts.work(
    async (job) => {
      if (job.text() === 'quick') return { file: 'a\u009b2J.png' };
      await job.setProgress({ page: 3 });
      running.resolve();
      return released.promise;
    },
    { onError: () => {} },
  );
  await Promise.all([running.promise, parts.outcome(quick), albums.work(() => {}, { onError: () => {} })]);

  const status = await printed('message', 'status', quick.msgId);
  expect(status).toMatch(/finished +result \{"file":"a.*2J\.png"\}/);
  expect(status).not.toContain('\u009b');
  expect(await printed('message', 'status', slow.msgId, '--topic', 'parts')).toContain('progress {"page":3}');
  expect(await printed('group', 'jobs', 'parts', '--state', 'inProgress')).toMatch(/PROGRESS\n.*\{"page":3\}/);
  // The job is in progress during each look.
  const waitsFor = `job 2 of 2 (${slow.msgId} in parts)`;
  await expect.poll(() => printed('message', 'status', album.msgId)).toContain(`waits for ${waitsFor}`);
  await expect.poll(() => printed('group', 'jobs', 'albums', '--state', 'waiting')).toContain(waitsFor);
  await expect.poll(() => printed('group', 'explain', 'albums')).toMatch(/waits for +jobs of parts/);

  const remove = ['message', 'remove', slow.msgId, '--topic', 'parts', '--group', 'parts'];
  expect(await broker.cli(...remove)).toMatchObject({ exit: 1, stderr: expect.stringContaining('JOB_RUNNING') });
  expect(await broker.cli(...remove, '--force')).toMatchObject({ exit: 0 });
  expect((await albums.outcome(album, { timeoutMs: 90_000 })).reason).toContain('was skipped');
});
