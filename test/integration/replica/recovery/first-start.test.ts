import { expect, test } from 'vitest';
import { Group } from '../../../tools/support/replica/loaded-group.ts';

const ALL = [1, 2, 3];

test('a first start waits for the space to record the end of its log', async () => {
  const group = new Group(3);
  for (const id of ALL) group.start(id, ALL);
  // Enough for the identity and the votes.
  group.disk(3).capacityBytes = 64 * 1024;
  await group.pass(5_000);
  expect(group.events.get(3)).toContain('start waits for space');
  expect(group.servers.get(3)?.state).toBe('recovering');

  group.disk(3).capacityBytes = 2 ** 32;
  await group.run(5_000);
  await group.rest();
  group.expectIdentical();
  expect(group.servers.get(3)?.recovered?.hardState.load()?.recordsWrites).toBe(true);
});
