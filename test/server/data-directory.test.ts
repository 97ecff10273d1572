import { expect, test } from 'vitest';
import type { BrokerConfig } from '../../src/config.ts';
import type { Io } from '../../src/io/io.ts';
import type { GroupMembership } from '../../src/replica/membership.ts';
import { DataDirectory } from '../../src/server/data-directory.ts';
import { newDisk } from '../log/support.ts';

const CONFIG = { dataDir: '/data', clusterId: 'c', brokerName: 'a', replicaId: 1 } as BrokerConfig;
const groupOf = (...voters: number[]) =>
  ({ voters, members: voters.map((replicaId) => ({ replicaId, host: 'h', port: replicaId })) }) as unknown as GroupMembership;

test('the newest voters that a full disk has refused are noted when there is room again', async () => {
  const io = newDisk();
  const pass = (ms: number) => new Promise<void>((resolve) => io.clock.setTimer(ms, resolve));
  const events: string[] = [];
  const directory = new DataDirectory(CONFIG, io as unknown as Io, (name) => events.push(name));
  await directory.identify();
  io.disk.capacityBytes = 0;
  await directory.noteOthers(groupOf(1, 2), 5);
  await directory.noteOthers(groupOf(1, 2, 3), 7);
  await pass(5_000);
  expect(directory.newestMembershipIndex).toBe(0);
  io.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  await pass(2_000);
  await directory.close();

  const restarted = new DataDirectory(CONFIG, io as unknown as Io, () => undefined);
  await restarted.identify();
  expect([restarted.newestMembershipIndex, restarted.meta.others?.map(({ replicaId }) => replicaId)]).toEqual([7, [2, 3]]);
  expect(events).toEqual(['other voters not noted', 'other voters not noted']);
});
