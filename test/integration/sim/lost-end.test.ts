import { describe, expect, test } from 'vitest';
import { LOSSES, type Loss, lostEnd } from '../../sim/standby/lost-end.ts';
import { planned } from '../../sim/standby/scenarios.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';
import { seedsOr } from '../../tools/seeds/chosen.ts';

const TIMEOUT = { timeout: 180_000 };

describe.each(Object.keys(LOSSES) as Loss[])('after %s', TIMEOUT, (loss) => {
  test.each(seedsOr([1, 2]))('no reader skips a message, and fencing tokens rise, seed %i', (seed) =>
    lostEnd(seed, loss),
  );
});

test.each<Loss>(['a forced promotion', 'a recovery', 'a restore', 'a take-back after a planned promotion'])(
  'after %s that keeps the offsets, readers with their own offsets skip messages',
  TIMEOUT,
  (loss) => expect(lostEnd(1, loss, true)).rejects.toThrow(/ownStore, (brokerStore, )?pull lack messages/),
);

test('a planned promotion shifts nothing', TIMEOUT, async () => {
  using world = new TwoSites(1);
  await world.install();
  await world.run('west', planned);
  await world.untilServing('west');

  expect(world.leader('west')?.stateMachine?.shift.current).toBe(0);
});
