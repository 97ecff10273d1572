import { describe, expect, test } from 'vitest';
import { Group } from '../../../tools/support/replica/loaded-group.ts';

const ALL = [1, 2, 3];

async function running(ids = ALL) {
  const group = new Group(5);
  for (const id of ids) group.start(id, ids);
  await group.run(3000);
  return group;
}

async function expectServing(group: Group) {
  const before = group.acknowledged;
  await group.run(6000);
  expect(group.acknowledged).toBeGreaterThan(before);
}

describe('a replica on a copy of its directory', () => {
  test.each([
    [1, 2, 3],
    [2, 3, 1],
    [3, 1, 2],
  ])('%i does not elect %i, which is behind, while %i has the confirmed entries', async (copied, behind, whole) => {
    const group = await running();
    group.kill(copied);
    const old = group.copyOf(copied);
    group.start(copied, ALL);
    group.kill(behind);
    await expectServing(group);
    const confirmed = group.leader?.replica?.commitIndex() ?? expect.unreachable();
    for (const id of [whole, copied]) group.kill(id);

    await group.putBack(copied, old);
    for (const id of [copied, behind]) group.start(id, ALL);
    await group.pass(10_000);
    expect(group.events.get(copied)).toContain('directory is a copy');
    expect(group.leader).toBeNull();

    // A restart must not make it forget.
    group.kill(copied, 'power');
    group.start(copied, ALL);
    await group.pass(10_000);
    expect([group.servers.get(copied)?.state, group.leader]).toEqual(['running', null]);

    group.start(whole, ALL);
    await group.pass(10_000);
    expect(group.leader?.replica?.id).toBe(whole);
    for (const id of ALL) expect(group.servers.get(id)?.replica?.commitIndex()).toBeGreaterThan(confirmed);
  });

  test('votes again when it has caught up', async () => {
    const group = await running();
    group.kill(1);
    await group.putBack(1, group.copyOf(1));
    group.start(1, ALL);
    await expectServing(group);
    group.kill(2);
    await expectServing(group);
  });

  test.each([[ALL], [[1]]])('replicas %j serve if they were copied together', async (ids) => {
    const group = await running(ids);
    for (const id of ids) group.kill(id);
    for (const id of ids) await group.putBack(id, group.copyOf(id));
    for (const id of ids) group.start(id, ids);
    await expectServing(group);
    for (const id of ids) expect(group.events.get(id)).toContain('directory is a copy');
  });

  test('a majority that has only restarted needs no third replica', async () => {
    const group = await running();
    for (const id of ALL) group.kill(id, 'power');
    for (const id of [1, 2]) group.start(id, ALL);
    await expectServing(group);
  });
});
