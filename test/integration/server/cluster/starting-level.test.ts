import { expect, test } from 'vitest';
import { openCore } from '../../../../src/client/open-core.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { StartingLevel } from '../../../../src/server/cluster/starting-level.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

const GROUPS = ['a', 'b', 'c', 'd'];

const withHeldLevel = (application: (cluster: Cluster) => Promise<void>) =>
  simulate(1, GROUPS, application, { featureLevelAutoRaise: 'off' });

const raise = (cluster: Cluster, brokerName: string, level: number) =>
  openCore(cluster.options, 'test').askLeader(brokerName, Op.featureLevelRaise, { level });

async function settledLevels(cluster: Cluster) {
  await cluster.sleep(40_000);
  const core = openCore(cluster.options, 'test');
  return Promise.all(
    GROUPS.map(async (brokerName) => (await core.askLeader(brokerName, Op.raftStatus, {})).body.featureLevel),
  );
}

test('with a held level, new broker groups begin at the lowest level of the others, and stay there', () =>
  withHeldLevel(async (cluster) => {
    await raise(cluster, 'a', 12);
    await raise(cluster, 'b', 11);
    await cluster.sleep(5_000);
    for (const brokerName of ['c', 'd']) {
      cluster.kill(brokerName);
      cluster.empty(brokerName);
      cluster.start(brokerName);
    }
    expect(await settledLevels(cluster)).toEqual([12, 11, 11, 11]);

    for (const brokerName of ['b', 'c']) await raise(cluster, brokerName, 12);
    expect(await settledLevels(cluster)).toEqual([12, 12, 12, 11]);
  }));

test('the groups of a new cluster wait for the operator, also after a restart beside a raised one', () =>
  withHeldLevel(async (cluster) => {
    expect(await settledLevels(cluster)).toEqual([1, 1, 1, 1]);
    await raise(cluster, 'a', 12);
    expect(await settledLevels(cluster)).toEqual([12, 1, 1, 1]);

    cluster.kill('b');
    cluster.start('b');
    expect(await settledLevels(cluster)).toEqual([12, 1, 1, 1]);
  }));

test('a new group waits for one whose leader does not name its level', () => {
  const starting = new StartingLevel();
  const raised = { brokerName: 'a', featureLevel: 12 };
  starting.observe([raised, { brokerName: 'b' }]);
  expect(starting.level).toBe(1);
  starting.observe([raised, { brokerName: 'b', featureLevel: 10 }]);
  expect(starting.level).toBe(10);
});
