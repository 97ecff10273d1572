import { describe, expect, test } from 'vitest';
import {
  LOWEST_SERVED_LEVEL,
  NEWEST_FEATURE_LEVEL,
} from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { AnnouncedLevels } from '../../../../src/server/cluster/announced-levels.ts';
import { Group } from '../../../tools/support/replica/loaded-group.ts';
import { metricValue, TestGroup } from '../../../tools/support/server/group.ts';

describe('announced feature levels', () => {
  test('the lowest counts; one that was not heard, or whose link ended some time ago, may be anything', () => {
    const levels = new AnnouncedLevels();
    expect(levels.common(3, [], 0)).toBe(3);
    expect(levels.common(3, [2], 0)).toBe(0);
    levels.heard(2, 2);
    levels.heard(5, 3);
    expect(levels.common(3, [2, 5], 0)).toBe(2);
    expect(levels.common(1, [2, 5], 0)).toBe(1);
    levels.lost(2, 10_000);
    expect(levels.common(3, [2, 5], 12_000)).toBe(2);
    expect(levels.common(3, [2, 5], 14_000)).toBe(0);
    levels.heard(2, 3);
    expect(levels.common(3, [2, 5], 14_000)).toBe(3);
  });
});

describe('feature level of a group', () => {
  const level = (page: string): number => metricValue(page, 'ledgermq_broker_feature_level');

  test('a new group begins at the newest level', async () => {
    await using group = await TestGroup.make();
    await group.start(1, 2, 3);
    for (const id of [1, 2, 3]) await group.until(id, '/metrics', ({ text }) => level(text) === NEWEST_FEATURE_LEVEL);
    expect(JSON.parse((await group.get(1, '/api/status')).text)).toMatchObject({
      featureLevel: NEWEST_FEATURE_LEVEL,
      newestFeatureLevel: NEWEST_FEATURE_LEVEL,
    });
  });

  test('replica by replica: raised with the last one, reported in the log; the older release ends when it comes back', async () => {
    await using group = await TestGroup.make();
    group.newestFeatureLevel = LOWEST_SERVED_LEVEL;
    await group.start(1, 2, 3);
    await group.ready();
    for (const id of [1, 2, 3]) {
      for (const other of [1, 2, 3]) expect(level((await group.get(other, '/metrics')).text)).toBe(LOWEST_SERVED_LEVEL);
      await group.servers.get(id)?.drain();
      await group.servers.get(id)?.stop();
      group.newestFeatureLevel = NEWEST_FEATURE_LEVEL;
      await group.start(id);
      await group.ready();
    }
    for (const id of [1, 2, 3]) await group.until(id, '/metrics', ({ text }) => level(text) === NEWEST_FEATURE_LEVEL);
    expect(group.lines.filter((line) => line.includes('feature level raised')).map((line) => line.trim())).toEqual([
      expect.stringContaining(`"from":1,"to":${LOWEST_SERVED_LEVEL},"by":"this release serves no lower level"`),
      expect.stringContaining(
        `"from":${LOWEST_SERVED_LEVEL},"to":${NEWEST_FEATURE_LEVEL},"by":"all members announce it"`,
      ),
    ]);

    await group.servers.get(2)?.stop();
    group.newestFeatureLevel = LOWEST_SERVED_LEVEL;
    const end = await group.start(2).then(
      () => group.servers.get(2)?.ended,
      (error: Error) => error,
    );
    expect(end?.message).toMatch(
      new RegExp(
        `level ${NEWEST_FEATURE_LEVEL}, but this release supports only ${LOWEST_SERVED_LEVEL}.*start the newer release`,
      ),
    );
  });
});

describe('the lowest level that is served', () => {
  const ALL = [1, 2, 3];
  const levelsOf = (group: Group) => [...group.servers.values()].map(({ stateMachine }) => stateMachine?.featureLevel);

  test.each(['on', 'off'] as const)(
    'featureLevelAutoRaise=%s: a leader raises to it with one replica down, which follows when it returns',
    async (featureLevelAutoRaise) => {
      const group = new Group(1, { featureLevelAutoRaise });
      const start = (id: number) => group.start(id, ALL, { newestFeatureLevel: NEWEST_FEATURE_LEVEL });
      for (const id of ALL) start(id);
      while ([...group.servers.values()].filter(({ replica }) => replica !== null).length < 3) await group.pass(1);
      expect(levelsOf(group)).toEqual([1, 1, 1]);
      // After a restart, the others have not heard which level replica 3 supports.
      for (const id of ALL) group.kill(id);
      for (const id of [1, 2]) start(id);

      await group.pass(10_000);
      expect(levelsOf(group)).toEqual([LOWEST_SERVED_LEVEL, LOWEST_SERVED_LEVEL]);
      expect(group.leader?.broker?.ready).toBe(true);

      start(3);
      await group.pass(20_000);
      const level = featureLevelAutoRaise === 'on' ? NEWEST_FEATURE_LEVEL : LOWEST_SERVED_LEVEL;
      expect(levelsOf(group)).toEqual([level, level, level]);
      group.expectIdentical();
    },
  );

  test('a peer that supports less is refused, although the group is still below its level', async () => {
    const group = new Group(1);
    for (const id of ALL) group.start(id, ALL, id === 3 ? { newestFeatureLevel: LOWEST_SERVED_LEVEL - 1 } : {});
    await group.pass(5_000);

    for (const id of [1, 2]) expect(group.events.get(id)).toContain('peer refused');
    expect(levelsOf(group)).toEqual([1, 1, 1]);
    expect(group.leader).toBeNull();
  });
});
