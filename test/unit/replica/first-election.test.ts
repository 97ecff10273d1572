import { expect, test } from 'vitest';
import { Group } from '../../tools/support/replica/loaded-group.ts';

test.each([1, 2, 3])('new replicas have a leader in less than half an election timeout (seed %i)', async (seed) => {
  const group = new Group(seed);
  const ids = [1, 2, 3];
  for (const id of ids) group.start(id, ids);
  for (let step = 0; step < 1_000 && !ids.some((id) => group.servers.get(id)?.replica); step++) await group.pass(5);
  await group.pass(290);
  expect(group.leader?.replica?.role()).toMatchObject({ role: 'leader', term: 1 });
});
