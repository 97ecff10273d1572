import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { until } from '../e2e/test-cluster.ts';
import { clientOf, SIXTH_RELEASE, TODAYS_PROGRAM, unpackBuild } from './builds.ts';
import { UpgradeGroup } from './upgrade-group.ts';

test("brokers of 0.5.0 serve keepResult: 'state', and its workers treat it as true", { timeout: 300_000 }, async () => {
  const dir = mkdtempSync(join(tmpdir(), 'state-only-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const build = unpackBuild(SIXTH_RELEASE, dir);
  await using group = await UpgradeGroup.make();
  await group.start(build.program);
  await until('the level is raised', async () =>
    (await group.levels()).every((level) => level === SIXTH_RELEASE.level),
  );

  await using today = new LedgerClient({ endpoints: group.endpoints, logger: false });
  await using older = new (clientOf(build))({ endpoints: group.endpoints, logger: false });
  await today.admin().createTopic('T', { queues: 1 });
  const jobs = today.jobs('T', { keepResult: 'state' });
  const resultOfWorkerIn = async (client: LedgerClient) => {
    await using _worker = await client.jobs('T').work(() => 7);
    return await jobs.result(await jobs.add('x'));
  };
  expect([await resultOfWorkerIn(older), await resultOfWorkerIn(today)]).toEqual([7, undefined]);

  const expectRefusals = async (cause: string) => {
    const refusal = { code: 'FEATURE_LEVEL', message: expect.stringContaining(cause) };
    await expect(jobs.setSchedule('yearly', { cron: '0 0 1 1 *' })).rejects.toMatchObject(refusal);
    await expect(jobs.outcome({ dedupKey: 'k' })).rejects.toMatchObject(refusal);
  };
  await expectRefusals('the release of broker group');
  await group.replace(3, TODAYS_PROGRAM);
  await group.lead(3);
  await expectRefusals('needs feature level 12');
});
