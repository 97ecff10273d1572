import { copyFileSync, writeFileSync } from 'node:fs';
import { afterAll, describe, expect } from 'vitest';
import { S3Server } from '../../backup/s3-server.ts';
import { Load } from './load.ts';
import { runbook } from './runbook.ts';
import { makeCertificate, makeUser } from './security.ts';
import { until } from './shell.ts';
import { Site } from './site.ts';

/** An address of this machine that pods can reach. The store listens there. */
const OWN_ADDRESS = process.env['LEDGERMQ_TEST_OWN_ADDRESS'];
const install = runbook('kubernetes.md', 'Install the standby');
const change = runbook('kubernetes-operating.md', 'Promote and fail back');
const [PROMOTE, REJOIN] = [change(0), change(1)];
const STATUS = 'kubectl -n ledgermq exec ledgermq-a-0 -- ledgermq standby status';
const TEST = 'helm test ledgermq -n ledgermq --logs';
const UPGRADE = 'helm upgrade ledgermq ./k8s -n ledgermq --reset-then-reuse-values --wait --wait-for-jobs --timeout 6m';
const JOB_LOG = runbook('kubernetes.md', 'Topics and users')(0);
const VALUES = { groups: ['a', 'b'], security: { enabled: true }, definitions: { topics: [{ name: 'mails' }] } };

const untilFollows = (site: Site): Promise<void> =>
  until('the site to follow', () => site.run(STATUS).then(() => true));

/** Two secure sites with two broker groups each. East has one replica of each, so that the cores can carry both. */
export function twoSites(): void {
  if (OWN_ADDRESS === undefined) return;
  describe('a standby', () => {
    const [east, west] = [new Site('east').use(), new Site('west').use()];
    let store: S3Server | undefined;
    let password: string;
    afterAll(() => store?.stop());

    east.scenario('install the first site, and name the standby', async () => {
      store = await S3Server.start(east.path('store'), OWN_ADDRESS);
      password = await installFirst(east, store);
    });

    west.scenario('install the standby, whose Job and test pass without clients', async () => {
      for (const file of ['my-values.yaml', 'archive.yaml', 'archive-key', 's3-credentials'])
        copyFileSync(east.path(file), west.path(file));
      await west.run(install(1).replace(' -f k8s/values-production.yaml', ''));
      await makeCertificate(west);
      expect(await west.run(install(2))).toMatch(/group a: following\ngroup b: following\n.*b +following +3 of 3/s);
      await west.kubectl('wait --for=condition=Complete job --all --timeout=5m');
      expect(await west.run(JOB_LOG)).toContain('this site does not serve');
    });

    west.scenario('the standby is rolled out, and its disruption budget counts its pods', async () => {
      const data = await west.incarnations();
      await west.run(`${UPGRADE} --set settings.retentionHours=24`);
      expect(await west.incarnations()).toEqual(data);
      await west.kubectl("wait --for='jsonpath={.status.disruptionsAllowed}=1' poddisruptionbudget --all --timeout=5m");
      await untilFollows(west);
    });

    west.scenario('lose the first site, and promote the standby', async () => {
      await east.ledgermq('send mails --body archived');
      await east.ledgermq('archive sync');
      await east.kubectl('delete statefulsets --all --cascade=orphan');
      await east.kubectl('delete pods --all --now');
      expect(await west.run(`${PROMOTE} --force`)).toMatch(/group a continues.*group b continues/s);
      await west.settled(6);
      await west.knowsGroups(2);
      await west.ledgermq('send mails --body promoted');
      expect(await west.run(TEST)).toContain('hello from helm-test');
    });

    east.scenario('the replaced site returns with an upgrade, and rejoins', async () => {
      await east.run(`${UPGRADE} --set 'definitions.topics[0].name=texts'`);
      expect(await east.run(JOB_LOG)).toContain(': superseded');
      expect(await east.refusal(TEST)).toContain('neither serves nor follows');
      // The names of the pods may still lead to their former addresses.
      await until('both groups to answer', async () =>
        /a +superseded.*b +superseded/s.test(await east.run(`${STATUS} || true`)),
      );
      expect(await east.run(REJOIN)).toContain('group b follows site west');
      await untilFollows(east);
    });

    west.scenario("a pod of the site that serves replays from the other site's archive", async () => {
      const source = `--from ${store?.url('sites')} --cluster-id ledgermq`;
      for (const group of VALUES.groups)
        await west.ledgermq(
          `archive replay mails --into letters ${source} --broker-group ${group} --progress-file /tmp/mails-${group}`,
        );
      expect(await west.ledgermq('message export letters')).toContain('"archived"');
    });

    east.scenario('fail back under load', async () => {
      const load = await Load.startWithTls(east, password, west);
      expect(await east.run(PROMOTE)).toMatch(/nothing is lost.*nothing is lost/s);
      await west.run(REJOIN);
      await untilFollows(west);
      const mails = await east.ledgermq('consume mails --group readers --from first --max 2');
      expect(mails.trim().split('\n').sort()).toEqual(['archived', 'promoted']);
      return load.check();
    });
  });
}

/** @returns the password of the user `shop` */
async function installFirst(east: Site, store: S3Server): Promise<string> {
  writeFileSync(east.path('my-values.yaml'), JSON.stringify(VALUES));
  writeFileSync(
    east.path('archive.yaml'),
    JSON.stringify({ archive: { url: store.url('sites'), endpoint: store.endpoint } }),
  );
  copyFileSync(store.credentials.replace('file:', ''), east.path('s3-credentials'));
  await east.run(
    'helm install ledgermq ./k8s -n ledgermq --create-namespace -f my-values.yaml -f archive.yaml --set replicas=1',
  );
  await east.run(runbook('kubernetes.md', 'Turn it on')(0));
  await makeCertificate(east);
  await east.settled(2);
  await east.run(install(0));
  await east.run(`${UPGRADE} --set 'definitions.topics[0].name=mails,definitions.topics[1].name=letters'`);
  expect(await east.run(JOB_LOG)).toContain('+ topic letters');
  await east.knowsGroups(2);
  return makeUser(east);
}
