import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { buildsForTests, EIGHTH_RELEASE, NINTH_RELEASE, TODAYS_PROGRAM } from './builds.ts';
import { OneReplica } from './one-replica.ts';

const [last, eighth] = buildsForTests(NINTH_RELEASE, EIGHTH_RELEASE);

test("today's client and commands refuse a broker of 0.7.0, and show the reason", async () => {
  await using replica = await OneReplica.make();
  await replica.start(eighth.program);
  const reason = 'a release before 0.8.0: upgrade the brokers';

  await using client = new LedgerClient({ endpoints: replica.endpoint, logger: false });
  await expect.poll(() => client.connect({ timeoutMs: 500 }).catch(String)).toContain(reason);
  expect((await cli(['topic', 'list', '--endpoint', replica.endpoint])).stderr).toContain(reason);
});

test('commands get past a quota of no connections, at 0.8.0 and after the upgrade', async () => {
  await using replica = await OneReplica.make();
  const quota = (...args: string[]) => cli(['quota', ...args, '--endpoint', replica.endpoint]);
  await replica.start(last.program);
  expect(await quota('set', '--client', '*', '--connections', '0')).toMatchObject({ exit: 0 });
  expect(await quota('list')).toMatchObject({ exit: 0 });

  await replica.stop();
  await replica.start(TODAYS_PROGRAM);
  expect(await quota('list')).toMatchObject({ exit: 0 });
});
