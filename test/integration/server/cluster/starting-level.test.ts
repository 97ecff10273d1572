import { expect, test } from 'vitest';
import {
  LOWEST_SERVED_LEVEL as LOWEST,
  NEWEST_FEATURE_LEVEL as NEWEST,
} from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { StartingLevel } from '../../../../src/server/cluster/starting-level.ts';
import { type Cluster, simulate } from '../../jobs/cluster.ts';

const GROUPS = ['a', 'b', 'c', 'd'];

const withHeldLevel = (application: (cluster: Cluster) => Promise<void>) =>
  simulate(1, GROUPS, application, { featureLevelAutoRaise: 'off' }, [1], { newestFeatureLevel: NEWEST });

const raise = (cluster: Cluster, brokerName: string, level: number) =>
  openCore(cluster.options, 'test').askLeader(brokerName, Op.featureLevelRaise, { level });

async function settledLevels(cluster: Cluster) {
  await cluster.sleep(40_000);
  const core = openCore(cluster.options, 'test');
  return Promise.all(
    GROUPS.map(async (brokerName) => (await core.askLeader(brokerName, Op.raftStatus, {})).body.featureLevel),
  );
}

test('with a held level, new broker groups begin at the level of the others', () =>
  withHeldLevel(async (cluster) => {
    for (const brokerName of ['a', 'b']) await raise(cluster, brokerName, NEWEST);
    for (const brokerName of ['c', 'd']) cluster.kill(brokerName);
    await cluster.sleep(5_000);
    for (const brokerName of ['c', 'd']) {
      cluster.empty(brokerName);
      cluster.start(brokerName);
    }
    expect(await settledLevels(cluster)).toEqual([NEWEST, NEWEST, NEWEST, NEWEST]);
  }));

test('the groups of a new cluster wait for the operator, also after a restart beside a raised one', () =>
  withHeldLevel(async (cluster) => {
    expect(await settledLevels(cluster)).toEqual([LOWEST, LOWEST, LOWEST, LOWEST]);
    await raise(cluster, 'a', NEWEST);
    expect(await settledLevels(cluster)).toEqual([NEWEST, LOWEST, LOWEST, LOWEST]);

    cluster.kill('b');
    cluster.start('b');
    expect(await settledLevels(cluster)).toEqual([NEWEST, LOWEST, LOWEST, LOWEST]);
  }));

test('a new group waits for one whose leader does not name its level', () => {
  const starting = new StartingLevel();
  const raised = { brokerName: 'a', featureLevel: NEWEST };
  starting.observe([raised, { brokerName: 'b' }]);
  expect(starting.level).toBe(LOWEST);
  starting.observe([raised, { brokerName: 'b', featureLevel: NEWEST }]);
  expect(starting.level).toBe(NEWEST);
});
