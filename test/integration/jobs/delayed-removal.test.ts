import { describe, expect, test } from 'vitest';
import { openCore } from '../../../src/client/open-core.ts';
import { removeJob } from '../../../src/dashboard/actions/jobs.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import type { LedgerClient } from '../../../src/index.ts';
import { simulate } from './cluster.ts';
import { inLab } from './moves/lab.ts';

const DELAY_MS = 60_000;
const REFUSAL = { code: 'GROUP_MODE_CONFLICT', message: expect.stringMatching(/cancelDelayed\(\)/) };

type Read = (app: LedgerClient, handler: (message: { text(): string }) => void) => Promise<unknown>;
const AUDIT = { group: 'audit', topic: 'mails', consumeFromWhere: 'first' } as const;

describe.each<[string, Read]>([
  ['a stream', (app, handler) => app.consumer({ ...AUDIT, handler }).start()],
  ['a broadcasting group', (app, handler) => app.consumer({ ...AUDIT, messageModel: 'broadcasting', handler }).start()],
  ['other workers', (app, handler) => app.popConsumer({ ...AUDIT, handler }).start()],
])('in a topic that is also read by %s', (_, read) => {
  test('a delayed job is not removed, but can be cancelled for all groups', () =>
    simulate(1, ['a'], async ({ client, sleep }) => {
      const app = client();
      const mails = app.jobs('mails');
      await mails.create();
      const kept = await mails.add('kept', { delayMs: DELAY_MS });
      const cancelled = await mails.add('cancelled', { delayMs: DELAY_MS });
      await mails.add('one of many', { delayMs: DELAY_MS, tag: 'bulk' });
      await mails.add('by its key', { delayMs: DELAY_MS, dedupKey: 'k' });
      const audited: string[] = [];
      await read(app, (message) => void audited.push(message.text()));
      await sleep(1_000);

      await expect(mails.remove(kept)).rejects.toMatchObject(REFUSAL);
      await expect(mails.removeAll({ all: true })).rejects.toMatchObject(REFUSAL);
      await expect(mails.removeAll({ all: true, dryRun: true })).rejects.toMatchObject(REFUSAL);
      await app.admin().cancelDelayed(cancelled.msgId, 'mails');
      expect(await mails.removeAll({ tag: 'bulk', cancelDelayed: true })).toMatchObject({ removed: 1 });
      expect(await mails.remove({ dedupKey: 'k' }, { cancelDelayed: true })).toBe(true);
      await sleep(2 * DELAY_MS);

      expect(audited).toEqual(['kept']);
      expect(await mails.removeAll({ all: true })).toMatchObject({ removed: 1 });
    }));

  test('the job queue does not run a delayed job early, but the admin does that for all groups', () =>
    simulate(1, ['a'], async ({ client, sleep }) => {
      const app = client();
      const mails = app.jobs('mails');
      await mails.create();
      const job = await mails.add('x', { delayMs: DELAY_MS });
      const audited: string[] = [];
      await read(app, (message) => void audited.push(message.text()));
      await sleep(1_000);

      await expect(mails.runNow(job)).rejects.toMatchObject({
        code: 'GROUP_MODE_CONFLICT',
        message: expect.stringMatching(/admin.runJobNow\(\)/),
      });
      await sleep(1_000);
      expect([audited, await mails.state(job)]).toMatchObject([[], { state: 'delayed' }]);

      expect(await app.admin().runJobNow('mails', 'mails', job)).toBe(true);
      await sleep(1_000);
      expect(audited).toEqual(['x']);
    }));

  test('the job queue runs its retry early, which the other group does not get', () =>
    simulate(1, ['a'], async ({ client, sleep }) => {
      const app = client();
      const mails = app.jobs('mails');
      await mails.create();
      const attempts: number[] = [];
      const fail = (job: { attempts: number }): never => {
        attempts.push(job.attempts);
        throw new Error('later');
      };
      await mails.work(fail, { retryBackoffBaseMs: DELAY_MS, onError() {} });
      const audited: string[] = [];
      await read(app, (message) => void audited.push(message.text()));
      const job = await mails.add('x');
      await sleep(1_000);

      expect(await mails.runNow(job)).toBe(true);
      await sleep(1_000);
      expect([attempts, audited]).toEqual([[0, 1], ['x']]);
    }));
});

test('a stopped group still protects a delayed job that has moved to another broker group', () =>
  inLab(async ({ app, queue, move }) => {
    const job = await queue.add('x', { delayMs: DELAY_MS });
    const audit = app.consumer({ ...AUDIT, topic: queue.name, handler() {} });
    await audit.start();
    await audit.close();
    await move('b');

    await expect(queue.runNow(job)).rejects.toMatchObject({ code: 'GROUP_MODE_CONFLICT' });
    await expect(queue.remove(job)).rejects.toMatchObject(REFUSAL);
  }));

test('a group that reads another topic, or was deleted, does not prevent the removal of a delayed job', () =>
  simulate(1, ['a'], async ({ client }) => {
    const app = client();
    const mails = app.jobs('mails');
    await mails.create();
    const job = await mails.add('x', { delayMs: DELAY_MS });
    await app.jobs('other').create();
    const audit = app.consumer({ ...AUDIT, handler() {} });
    await audit.start();
    await audit.close();
    await expect(mails.remove(job)).rejects.toMatchObject(REFUSAL);

    await app.admin().deleteGroup('audit');
    expect(await mails.remove(job)).toBe(true);
  }));

test('removeAll() fails if only one of the broker groups has a delayed job', () =>
  simulate(1, ['a', 'b'], async ({ client }) => {
    const app = client();
    await app.admin().createTopic('mails', { queues: 1 }, ['a', 'b']);
    const mails = app.jobs('mails');
    await mails.register();
    await mails.add('x', { delayMs: DELAY_MS });
    await app.consumer({ ...AUDIT, handler() {} }).start();

    await expect(mails.removeAll({ all: true })).rejects.toMatchObject(REFUSAL);
    expect(await mails.removeAll({ all: true, cancelDelayed: true })).toMatchObject({ removed: 1, failed: [] });
  }));

test('the dashboard cancels a delayed job for all groups only if its dialog has said so', () =>
  simulate(1, ['a'], async ({ client, options }) => {
    const app = client();
    const mails = app.jobs('mails');
    await mails.create();
    const { msgId } = await mails.add('x', { delayMs: DELAY_MS });
    await app.consumer({ ...AUDIT, handler() {} }).start();
    const sources = sourcesOf(clusterOf(openCore(options, 'dashboard'), []));
    const job = { group: 'mails', topic: 'mails', msgId };

    await expect(removeJob(sources, job)).rejects.toMatchObject(REFUSAL);
    expect((await removeJob(sources, { ...job, isDelayed: true })).message).toContain('no group');
    expect(await mails.counts()).toMatchObject({ delayed: 0 });
  }));
