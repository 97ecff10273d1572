import { expect, test } from 'vitest';
import { BLOCK_BYTES } from '../../src/log/layout.ts';
import { encodeMembership, membershipChecksum, NOBODY } from '../../src/replica/membership/membership.ts';
import { EntryType } from '../../src/replica/types.ts';
import { entryGroup } from '../tools/support/entry-group.ts';
import type { SimDisk } from './disk.ts';
import { DurableProbe } from './durable-probe.ts';

const LOG = '/data/commitlog/00000000000000000000';

/** A probe, and a function that writes a membership to the disk and returns what the probe reports about it. */
function probed(snapshots: string[]): { readonly probe: DurableProbe; lay(index: number, voters: number[]): string[] } {
  const disk = { nameIsDurable: () => true, paths: () => snapshots, watcher: null } as unknown as SimDisk;
  const probe = new DurableProbe();
  probe.watch(1, disk);
  const told: string[] = [];
  probe.onMembership = (now, before) =>
    told.push(`${now.membership.voters.join()} after ${before?.membership.voters.join() ?? 'nothing'}`);
  let position = 0;
  return {
    probe,
    lay: (index, voters) => {
      const body = encodeMembership({ ...NOBODY, voters });
      const one = {
        index,
        type: EntryType.membership,
        body,
        bodyChecksum: membershipChecksum(body),
        position,
        previousChecksum: 0,
      };
      probe.durable(disk, LOG, entryGroup(one).bytes, position);
      position += BLOCK_BYTES;
      return told.splice(0);
    },
  };
}

test('a membership follows the one before it in the same log', () => {
  const { lay } = probed([]);
  expect(lay(1, [1, 2])).toEqual(['1,2 after nothing']);
  expect(lay(2, [1, 2, 3])).toEqual(['1,2,3 after 1,2']);
});

/** A replica with a full disk missed entries and got a snapshot, whose memberships the probe doesn't see. */
test('a log that is replaced by a snapshot shows no earlier membership', () => {
  const snapshots: string[] = [];
  const { lay, probe } = probed(snapshots);
  lay(1, [1, 2]);
  snapshots.push(`/data/snapshot/${'65536'.padStart(20, '0')}-8`);
  expect(lay(9, [3])).toEqual(['3 after nothing']);
  expect(probe.holdsMembership(1, 4, 0)).toBe(true);
  expect(lay(10, [4])).toEqual(['4 after 3']);
});
