import { expect, test } from 'vitest';
import { GroupPort } from '../../../src/client/admin/group-port.ts';
import { giveUp, isApplied, removeLostGroup, takeBack } from '../../../src/client/admin/topics/lost-group.ts';
import { assertApplied, topicsOf } from '../../../src/client/admin/topics/topic-admin.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { readDiagnosis } from '../../../src/dashboard/diagnosis/diagnosis.ts';
import { returnedGroupFindings } from '../../../src/dashboard/diagnosis/findings.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { type Cluster, simulate } from './cluster.ts';

const GROUPS = ['a', 'b', 'c'];

const at = ({ options }: Cluster, brokerName: string) => ({ ...options, endpoints: [`ws://${brokerName}:7460`] });
const portAt = (cluster: Cluster, brokerName: string) => new GroupPort(openCore(at(cluster, brokerName), 'test'));

/** `b` has the job queue `mails` with one job, and is given up. */
async function loseGroup(cluster: Cluster) {
  const client = cluster.client();
  await client.admin().createTopic('mails', {}, ['b']);
  await client.jobs('mails').add('old');
  await cluster.sleep(3_000);
  cluster.kill('b');
  await cluster.sleep(30_000);
  await removeGroup(cluster);
  return client;
}

async function removeGroup(cluster: Cluster) {
  const core = openCore(at(cluster, 'a'), 'test');
  const port = new GroupPort(core);
  expect((await removeLostGroup(port, 'b', ['a', 'c'])).outcomes.every(isApplied)).toBe(true);
  expect(await giveUp(port, 'b', ['a', 'c'])).toEqual([]);
}

async function restart(cluster: Cluster, ...brokerNames: string[]) {
  for (const brokerName of GROUPS) cluster.kill(brokerName);
  for (const brokerName of brokerNames) cluster.start(brokerName);
  await cluster.sleep(5_000);
}

test.each(['at once', 'after a restart of the others', 'with an empty disk'])(
  'a given-up broker group that returns %s takes no part, and is reported',
  (how) =>
    simulate(1, GROUPS, async (cluster) => {
      const old = await loseGroup(cluster);
      if (how === 'after a restart of the others') await restart(cluster, 'a', 'c');
      if (how === 'with an empty disk') cluster.empty('b');
      cluster.start('b');
      await cluster.sleep(5_000);

      const ran: string[] = [];
      await old.jobs('mails').work((job) => void ran.push(job.text()));
      for (const brokerName of GROUPS) {
        const client = new LedgerClient(at(cluster, brokerName));
        await client.jobs('mails').add(brokerName);
        await client.admin().createTopic(`new-${brokerName}`);
        const [topic] = await client.admin().topics([`new-${brokerName}`]);
        expect(topic?.placement.map((place) => place.brokerName)).toEqual(['a', 'c']);
        expect(await portAt(cluster, brokerName).brokerNames()).toEqual(['a', 'c']);
      }
      await old.jobs('mails').idle();
      expect(ran.toSorted((x, y) => x.localeCompare(y))).toEqual(GROUPS);

      const diagnosis = await readDiagnosis(portAt(cluster, 'a'));
      expect(returnedGroupFindings(diagnosis)).toMatchObject([{ kind: 'givenUpGroupRuns', object: 'b' }]);
    }),
);

test('a broker group that was only cut off refuses the sends of its own clients once it knows', () =>
  simulate(1, GROUPS, async (cluster) => {
    await cluster.sleep(3_000);
    await restart(cluster, 'b');
    const client = new LedgerClient(at(cluster, 'b'));
    await client.admin().createTopic('unknown-elsewhere', {}, ['b']);
    const producer = client.producer();
    const send = () => producer.send({ topic: 'unknown-elsewhere', body: 'x' });
    await send();

    await restart(cluster, 'a', 'c');
    await removeGroup(cluster);
    cluster.start('b');
    await cluster.sleep(5_000);
    await expect(send()).rejects.toThrow();

    const other = cluster.client();
    await other.admin().createTopic('unknown-elsewhere');
    expect(await other.producer().send({ topic: 'unknown-elsewhere', body: 'x' })).not.toMatchObject({
      brokerName: 'b',
    });
  }));

test('a given-up broker group that is taken back has its messages, and stays in the cluster', () =>
  simulate(1, GROUPS, async (cluster) => {
    await loseGroup(cluster);
    cluster.start('b');
    await cluster.sleep(30_000);

    const core = openCore(at(cluster, 'a'), 'test');
    await takeBack(new GroupPort(core), 'b');
    await topicsOf(core).open('b');
    assertApplied(await topicsOf(core).update('mails', { queues: 8 }, ['b']));
    await restart(cluster, ...GROUPS);

    expect((await core.askLeader('b', Op.topicList, { topics: [] })).body.mark).toBeUndefined();
    const ran: string[] = [];
    await cluster
      .client()
      .jobs('mails')
      .work((job) => void ran.push(job.text()));
    await cluster.sleep(30_000);
    expect(ran).toEqual(['old']);
  }));
