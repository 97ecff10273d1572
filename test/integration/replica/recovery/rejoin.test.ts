import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import {
  FIRST_FEATURE_LEVEL,
  NEWEST_FEATURE_LEVEL,
} from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { createMeta } from '../../../../src/log/metadata/meta.ts';
import { MAX_QUARANTINED, quarantine } from '../../../../src/replica/recovery/quarantine.ts';
import type { Server } from '../../../../src/server.ts';
import { loseOlderCopies, RING } from '../../../sim/ring-rot.ts';
import { diverge } from '../../../tools/support/replica/damage.ts';
import { Group } from '../../../tools/support/replica/loaded-group.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const KIB = 1024;
const ALL = [1, 2, 3];
const LOG = '/data/commitlog';

async function formed(seed: number, config: ConstructorParameters<typeof Group>[1] = {}): Promise<Group> {
  const group = new Group(seed, config);
  for (const id of ALL) group.start(id, ALL);
  await group.run(5000);
  expect(group.voters()).toEqual(ALL);
  return group;
}

const metaOf = (
  group: Group,
  id: number,
): { incarnation: string; formatVersion: number; others: { replicaId: number }[] } =>
  JSON.parse(Buffer.from(group.disk(id).visibleBytes('/data/meta.json') as Uint8Array).toString());

/** Removes all groups from the log's files, and their copies in the ring. */
function loseLog(group: Group, id: number): void {
  group.disk(id).shorten(RING, 0);
  for (const path of group.disk(id).paths(LOG)) group.disk(id).shorten(path, BLOCK_BYTES);
}

/** Position of the next write group in its first segment. */
function endOfLog(group: Group, id: number): number {
  return Math.ceil((group.servers.get(id)?.stateMachine?.endPosition ?? 0) / BLOCK_BYTES) * BLOCK_BYTES;
}

/** Former directories that were quarantined: incarnation → reason. */
function quarantined(group: Group, id: number): Map<string, string> {
  const kept = new Map<string, string>();
  for (const path of group.disk(id).paths('/data/set-aside')) {
    const [, , , incarnation, name] = path.split('/');
    if (name === 'reason.json')
      kept.set(incarnation as string, Buffer.from(group.disk(id).visibleBytes(path) as Uint8Array).toString());
  }
  return kept;
}

async function expectVotersAgain(group: Group, id: number): Promise<void> {
  await group.run(15_000);
  expect(group.voters()).toEqual(ALL);
  expect(group.servers.get(id)?.replica?.membership().voters).toEqual(ALL);
  await group.rest();
  group.expectIdentical();
}

describe('a replica whose directory cannot be relied upon rejoins as a new replica', () => {
  test('a shortened log: quarantined with the reason, another incarnation, learner, voter when it holds everything', async () => {
    const group = await formed(1);
    const before = metaOf(group, 3).incarnation;
    group.kill(3);
    loseLog(group, 3);
    group.start(3, ALL);
    await group.run(1500);
    expect(group.events.get(3)).toContain('directory set aside');
    expect(metaOf(group, 3).incarnation).not.toBe(before);
    // It can't vote under its old incarnation: the others continue without it until the leader has added it again.
    expect(group.servers.get(3)?.replica?.membership().voters).toEqual([]);
    const kept = quarantined(group, 3);
    expect([...kept.keys()]).toEqual([before]);
    expect(kept.get(before)).toMatch(/it was synced to disk up to|damaged/);
    expect(group.disk(3).paths(`/data/set-aside/${before}/commitlog`).length).toBeGreaterThan(0);
    await expectVotersAgain(group, 3);
    // Its vote counts again, and it keeps the new incarnation after a restart.
    group.kill(1);
    group.kill(3);
    group.start(3, ALL);
    await group.run(6000);
    expect(group.leader).not.toBeNull();
  });

  test('the lock of the process that does it stays where another process looks for it', async () => {
    const { disk, directory } = tempDisk();
    const meta = await createMeta(disk, directory, { clusterId: 'c', brokerName: 'a', replicaId: 1 }, 'before');
    writeFileSync(join(directory, 'lock'), '');
    mkdirSync(join(directory, 'commitlog'));
    await quarantine(disk, directory, meta, 'after', { reason: 'test', wallMs: 0 });
    expect(readdirSync(directory).sort()).toEqual(['lock', 'meta.json', 'set-aside']);
  });

  test('both slots of its term and vote are bad: it does not vote under its old incarnation', async () => {
    const group = await formed(2);
    group.kill(2);
    group.disk(2).damage('/data/raft/hard-state', 0, (bytes) => bytes.fill(0x5a), 2 * BLOCK_BYTES);
    group.start(2, ALL);
    await expectVotersAgain(group, 2);
    expect(quarantined(group, 2).size).toBe(1);
  });

  test('asynchronous flush and the machine went down: it comes back by itself, as another replica', async () => {
    const group = await formed(3, { flush: 'async' });
    group.kill(3, 'power');
    group.start(3, ALL);
    await expectVotersAgain(group, 3);
    expect([...quarantined(group, 3).values()].join()).toMatch(/running with flush=async/);
  });

  test('asynchronous flush and all machines went down: nobody gives up what it has, all of them wait', async () => {
    const group = await formed(4, { flush: 'async' });
    for (const id of ALL) group.kill(id, 'power');
    for (const id of ALL) group.start(id, ALL);
    await group.run(20_000);
    for (const id of ALL) {
      expect(group.events.get(id)).toContain('waits for a majority of the others');
      expect(quarantined(group, id).size).toBe(0);
    }
    // A stop doesn't wait for the other replicas.
    for (const id of ALL) void group.servers.get(id)?.stop();
    await group.run(3000);
    for (const id of ALL) expect(group.servers.get(id)?.state).toBe('stopped');
  });

  test('a stop that comes before the damage is found does not wait for the others either', async () => {
    const group = await formed(10);
    for (const id of ALL) group.kill(id);
    group.disk(3).damage(`${LOG}/${'0'.repeat(20)}`, 3 * BLOCK_BYTES, (bytes) => bytes.fill(0x77), BLOCK_BYTES);
    // The disk is frozen until second 7, and it is second 5: the replica is still reading its directory when it is
    // stopped.
    group.disk(3).faults.frozenUntilUs = 7_000_000;
    group.start(3, ALL);
    await group.run(100);
    void (group.servers.get(3) as Server).stop();
    await group.run(5_000);
    expect(group.events.get(3)).toEqual(['stopped']);
  });

  test('a release that is too old ends its start with that reason, also while it waits for a repair', async () => {
    const group = await formed(14);
    const path = group.disk(3).paths(LOG)[0] as string;
    group.kill(3);
    group.disk(3).damage(path, 3 * BLOCK_BYTES, (bytes) => bytes.fill(0x77), BLOCK_BYTES);
    loseOlderCopies(group.disk(3));
    group.start(3, ALL, { newestFeatureLevel: FIRST_FEATURE_LEVEL });
    await group.run(3000);
    expect(group.events.get(3)).toContain('failed');
    expect(group.refused.join()).toMatch(/^3: .*start the newer release$/);
    expect(quarantined(group, 3).size).toBe(0);
  });

  test('it waits while the others are no majority, and keeps its directory as it is', async () => {
    const group = await formed(5);
    for (const id of [2, 3]) group.kill(id);
    loseLog(group, 3);
    group.start(3, ALL);
    await group.run(15_000);
    expect(group.events.get(3)).toContain('waits for a majority of the others');
    expect(quarantined(group, 3).size).toBe(0);
    group.start(2, ALL);
    await expectVotersAgain(group, 3);
    expect(quarantined(group, 3).size).toBe(1);
  });

  test('nobody else is in the group: it refuses, and the directory is as it was', async () => {
    const group = new Group(6);
    group.start(1, [1]);
    await group.run(3000);
    group.kill(1);
    loseLog(group, 1);
    group.start(1, [1]);
    await group.run(3000);
    expect(group.refused.join()).toMatch(/LogShortened|LogCorrupt/);
    expect(quarantined(group, 1).size).toBe(0);
  });

  test(`what is kept is bounded: after ${MAX_QUARANTINED} it stops and says so`, async () => {
    const group = await formed(7);
    for (let time = 0; time <= MAX_QUARANTINED; time++) {
      group.kill(3);
      loseLog(group, 3);
      group.start(3, ALL);
      await group.run(15_000);
    }
    expect(quarantined(group, 3).size).toBe(MAX_QUARANTINED);
    expect(group.refused.join()).toMatch(/already has 2 former data directories/);
  });

  test('what is kept goes when the disk has no space and somebody leads, and only then', async () => {
    const group = await formed(9);
    group.kill(3);
    loseLog(group, 3);
    group.start(3, ALL);
    await expectVotersAgain(group, 3);
    expect(quarantined(group, 3).size).toBe(1);
    // Without a leader, an operator may need this directory to recover the group.
    for (const id of ALL) group.kill(id);
    group.disk(3).faults.full = true;
    group.start(3, ALL);
    await group.run(10_000);
    expect(quarantined(group, 3).size).toBe(1);
    for (const id of [1, 2]) group.start(id, ALL);
    await group.run(10_000);
    expect(group.events.get(3)).toContain('former contents removed');
    expect(group.disk(3).paths('/data/set-aside')).toEqual([]);
    group.disk(3).faults.full = false;
    await group.run(3_000);
    await group.rest();
    group.expectIdentical();
  });

  test('a crash at any moment of the move leaves one or the other: never old data under the new incarnation', async () => {
    for (let afterMs = 0; afterMs < 10; afterMs++) {
      const group = await formed(8);
      group.kill(3);
      loseLog(group, 3);
      const former = metaOf(group, 3).incarnation;
      group.start(3, ALL);
      for (let waited = 0; waited < 3000 && !group.disk(3).paths('/data/set-aside').length; waited += 1)
        await group.pass(1);
      await group.pass(afterMs);
      group.kill(3, afterMs % 2 === 0 ? 'kill' : 'power');
      group.start(3, ALL);
      await group.run(4_000);
      const { incarnation, formatVersion } = metaOf(group, 3);
      expect(incarnation).not.toBe(former);
      expect(formatVersion, `${afterMs} ms: ${group.refused}`).toBe(NEWEST_FEATURE_LEVEL);
      expect(group.disk(3).paths(`/data/set-aside/${former}/commitlog`).length, `${afterMs} ms`).toBeGreaterThan(0);
      if (afterMs % 4 === 0) await expectVotersAgain(group, 3);
    }
  });
});

describe('the group has another log than a replica has committed', () => {
  test('it quarantines its directory and comes back as a new one, instead of meeting the same again', async () => {
    const group = await formed(15);
    await diverge(group);
    const before = metaOf(group, 1).incarnation;
    for (const id of [2, 3]) group.cut(1, id, false);
    await group.run(3000);
    expect(group.events.get(1)).toContain('failed');
    group.kill(1);
    group.start(1, ALL);
    await group.run(15_000);
    expect(group.voters()).toEqual(ALL);
    expect(metaOf(group, 1).incarnation).not.toBe(before);
    expect(quarantined(group, 1).get(before)).toMatch(/committed|chain/);
  });
});

describe('damage that no other replica retains', () => {
  test('a replica that finds it when it starts rejoins as a new replica', async () => {
    const group = await formed(11, {
      segmentBytes: 512 * KIB,
      retentionBytes: 1024 * KIB,
      snapshotIntervalBytes: 64 * KIB * KIB,
    });
    group.kill(3);
    const path = group.disk(3).paths(LOG)[0] as string;
    // Waits until retention on the other replicas has deleted this segment.
    const raw = path.replace('.zst', '');
    const isRetained = (): boolean =>
      [1, 2].some((id) => group.disk(id).exists(raw) || group.disk(id).exists(`${raw}.zst`));
    for (let waited = 0; waited < 60 && isRetained(); waited++) await group.run(1000);
    expect(isRetained()).toBe(false);
    group.disk(3).damage(path, BLOCK_BYTES, (bytes) => bytes.fill(0x77), BLOCK_BYTES);
    loseOlderCopies(group.disk(3));
    // With a summary, the start would not read the damaged place.
    const summary = raw.replace('commitlog', 'outline');
    if (group.disk(3).visibleBytes(summary) !== null) group.disk(3).damage(summary, 0, (bytes) => bytes.fill(0), 8);
    group.start(3, ALL);
    await expectVotersAgain(group, 3);
    expect([...quarantined(group, 3).values()].join()).toMatch(/no replica has a good copy/);
  });

  test('one that was configured as a group of one asks those that were added since', async () => {
    const group = new Group(12);
    group.start(1, [1]);
    await group.run(3000);
    for (const id of [2, 3]) {
      group.start(id, [1, id]);
      await group.run(1000);
      await group.add(id);
    }
    await group.run(1000);
    group.kill(1);
    const path = group.disk(1).paths(LOG)[0] as string;
    const good = group.disk(1).visibleBytes(path) as Uint8Array;
    group.disk(1).damage(path, 2 * BLOCK_BYTES, (bytes) => bytes.fill(0x77), BLOCK_BYTES);
    loseOlderCopies(group.disk(1));
    group.start(1, [1]);
    await group.run(4000);
    expect(group.refused).toEqual([]);
    expect(group.events.get(1)).toContain('log repaired');
    expect(quarantined(group, 1).size).toBe(0);
    expect((group.disk(1).visibleBytes(path) as Uint8Array).subarray(0, 8 * BLOCK_BYTES)).toEqual(
      good.subarray(0, 8 * BLOCK_BYTES),
    );
    await group.rest();
    group.expectIdentical();
  });

  test('one whose saved state knows of nobody else asks those whom it noted beside the log', async () => {
    const group = new Group(13, { snapshotIntervalBytes: 1024 * KIB });
    group.start(1, [1]);
    await group.run(1000);
    group.start(2, [1, 2]);
    await group.run(1000);
    await group.add(2);
    await group.remove(2);
    group.kill(2);
    // The snapshot has a membership of one replica. The entries that add the others come after the damage.
    const states = (): readonly string[] => group.disk(1).paths('/data/snapshot');
    const before = states().length;
    for (let waited = 0; waited < 100 && states().length === before; waited++) await group.run(100);
    await group.run(200);
    const alone = endOfLog(group, 1);
    const saved = states();
    expect(saved).toHaveLength(1);
    for (const id of [3, 4]) {
      group.start(id, [1, id]);
      await group.run(1000);
      await group.add(id);
    }
    expect(states()).toEqual(saved);
    group.kill(1);
    const path = group.disk(1).paths(LOG)[0] as string;
    group.disk(1).damage(path, alone, (bytes) => bytes.fill(0x77), BLOCK_BYTES);
    loseOlderCopies(group.disk(1));
    group.start(1, [1]);
    await group.run(4000);
    expect(group.refused).toEqual([]);
    expect(group.events.get(1)).toContain('log repaired');
    await group.rest();
    group.expectIdentical();
  });
});
