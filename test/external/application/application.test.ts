import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Application } from '../../application/application.ts';
import { Director } from '../../application/director.ts';
import { DESERTED } from '../../application/queues.ts';
import { PATIENCE_MS } from '../../application/times.ts';
import { workloadsOf } from '../../application/workload.ts';
import { Prng } from '../../sim/prng.ts';
import { REAL_FEATURES } from './features.ts';
import { incidentsOf } from './incidents.ts';
import { Production } from './production.ts';
import { PythonWorkers } from './python-workers.ts';
import { Workers } from './workers.ts';

async function queuesInTrouble(production: Production): Promise<string[]> {
  const { stdout } = await production.cli('cluster', 'check', '--json');
  const behind: { group: string; trouble?: { kind: string } }[] = JSON.parse(stdout).groupsBehind;
  return behind.map(({ group, trouble }) => `${group} ${trouble?.kind}`);
}

async function run(directory: string): Promise<void> {
  const crash = Promise.withResolvers<never>();
  const onCrash = (text: string): void => crash.reject(new Error(text));
  await using production = await Production.start(directory, onCrash);
  const { setup, cluster } = production;
  expect(await production.applyDefinitions()).toMatchObject({ exit: 0 });
  expect(await production.cli('send', DESERTED, '--body', 'x')).toMatchObject({ exit: 0 });

  using workers = new Workers(setup, onCrash);
  await using application = new Application(setup);
  await using python = new PythonWorkers(application, onCrash);
  const random = new Prng(1);
  const workloads = [...(await workloadsOf(application, REAL_FEATURES, random)), ...python.workloads];
  const director = new Director(application, workloads, random, (text) =>
    console.log(`${Math.round(setup.nowMs())}: ${text}`),
  );
  const story = async (): Promise<void> => {
    await Promise.all([workers.start(), python.start()]);
    await director.workThrough(incidentsOf(cluster, workers));
    await director.untilQueuesAreEmpty();
    await director.lookUpJobs();
    await expect
      .poll(() => queuesInTrouble(production), { timeout: PATIENCE_MS, interval: 3_000 })
      .toEqual([`${DESERTED} noWorker`]);
    await Promise.all([workers.stop(), python.stop()]);
    await director.audit();
    expect((await production.applyDefinitions()).stdout).toBe('no changes\n');
  };
  await Promise.race([story(), crash.promise]);
}

test('the whole application keeps its promises with TLS, users, HTTP and a database, behind nginx', {
  timeout: 20 * 60_000,
}, async () => {
  const directory = mkdtempSync(join(tmpdir(), 'ledgermq-application-'));
  console.log(`After a fault, the journal and the brokers' logs stay in ${directory}`);
  await run(directory);
  rmSync(directory, { recursive: true });
});
