import { expect, test } from 'vitest';
import { mayCompress } from '../../../../src/server/start/recovery.ts';
import { LevelGuard } from '../../../../src/server/storage/level-guard.ts';

/** A guard that replays an old log. `finish()` ends the write that it has asked for. */
function replaying(featureLevel: number) {
  const state = { featureLevel };
  const guard = new LevelGuard(state);
  const asked: string[] = [];
  let durable = Promise.withResolvers<boolean>();
  const ask = (what: string): Promise<boolean> => {
    asked.push(what);
    return durable.promise;
  };
  guard.start({
    markDirectory: (level) => ask(`format ${level}`),
    saveSnapshot: () => ask('snapshot'),
    raised: () => asked.push('raised'),
    failed: () => asked.push('failed'),
  });

  const apply = (level: number): void => {
    durable = Promise.withResolvers();
    state.featureLevel = level;
    guard.applied();
  };
  const finish = async (isDurable: boolean): Promise<void> => {
    durable.resolve(isDurable);
    await durable.promise;
  };
  return { guard, asked, apply, finish };
}

test.each([
  [10, 'snapshot'],
  [11, 'format 11'],
  [13, 'format 13'],
])('level %i counts when its %s is durable', async (level, file) => {
  const { guard, asked, apply, finish } = replaying(9);
  apply(level);
  expect([guard.level, asked]).toEqual([9, [file]]);

  await finish(true);
  expect([guard.level, asked]).toEqual([level, [file, 'raised']]);
});

test.each([true, false])('segments of level 8 are compressed only after a durable raise (%s)', async (isDurable) => {
  const { guard, apply, finish } = replaying(8);
  apply(13);
  expect(mayCompress(guard)).toBe(false);

  await finish(isDurable);
  expect(mayCompress(guard)).toBe(isDurable);
});
