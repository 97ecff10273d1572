import { expect, test } from 'vitest';
import type { Disk } from '../../../../src/io/disk.ts';
import { SnapshotStore } from '../../../../src/log/metadata/snapshot-store.ts';
import type { Log } from '../../../../src/log/types.ts';
import type { RaftCore } from '../../../../src/raft/types.ts';
import type { DerivedFiles } from '../../../../src/replica/derived.ts';
import { SnapshotInstaller, SnapshotSender } from '../../../../src/replica/snapshots/snapshot-transfer.ts';
import type { StateMachine } from '../../../../src/replica/types.ts';
import { seededRandom } from '../../../tools/support/log/support.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { MemoryDisk } from '../../../tools/support/memory-disk.ts';
import { during } from '../../../tools/support/replica/support.ts';

const LEADER = 1;
const FOLLOWER = 2;
const INDEX = 50;
const MIB = 1024 * 1024;
const NETWORK_MS = 1;
/** Time to write one slice. */
const DISK_MS = 10;

/** A leader, and a follower whose disk has a tenth of the network's throughput. */
async function transfer(stateBytes: number, notifiesWritten = true, spaceBytes = Number.POSITIVE_INFINITY) {
  const clock = new ManualClock();
  const storeOn = (latencyMs: number, capacityBytes = Number.POSITIVE_INFINITY): Promise<SnapshotStore> => {
    const disk: Disk = new MemoryDisk({
      clock,
      capacityBytes,
      random: seededRandom(1),
      latencyMs: ({ operation }) => (operation === 'write' ? latencyMs : 0),
    });
    return during(clock, SnapshotStore.open(disk, '/snapshot'));
  };
  const from = await storeOn(0);
  const place = { index: INDEX, term: 1, position: 4096, logTimeMs: 1000, previousChecksum: 9, stateDigest: 50 };
  await during(clock, from.save(place, new Uint8Array(stateBytes)));
  const seen = { whole: false, givenUp: 0, sentBytes: 0 };
  const installer = new SnapshotInstaller({
    disk: {} as Disk,
    directory: '/raft',
    store: await storeOn(DISK_MS, spaceBytes),
    log: {} as Log,
    raft: {
      term: 1,
      installFailed: (index: number) => {
        seen.givenUp++;
        const answer = {
          type: 'snapshotResponse',
          from: FOLLOWER,
          to: LEADER,
          term: 1,
          index,
          success: false,
        } as const;
        clock.setTimer(NETWORK_MS, () => sender.answered(answer));
      },
    } as unknown as RaftCore,
    stateMachine: {} as StateMachine,
    derived: {} as DerivedFiles,
    notifyWritten: (_to, head) => {
      if (notifiesWritten) clock.setTimer(NETWORK_MS, () => sender.written(FOLLOWER, head));
    },
    exclusive: async () => {
      seen.whole = true;
    },
    lacksSpace: () => undefined,
    pauseApply: () => undefined,
    lowerDurableEnd: async () => undefined,
    installed: () => undefined,
    failed: (error) => {
      throw error;
    },
  });
  const sender = new SnapshotSender(clock, from, {
    send: () => installer.begin({ from: LEADER, index: INDEX, lastTerm: 1 }),
    sendSnapshotSlice: (_to, head, bytes, onFlushed) => {
      seen.sentBytes += bytes.length;
      clock.setTimer(NETWORK_MS, () => {
        installer.slice(LEADER, head, bytes);
        onFlushed();
      });
      return true;
    },
  });
  const send = () =>
    sender.send({ type: 'snapshotRequest', from: LEADER, to: FOLLOWER, term: 1, index: INDEX, lastTerm: 1 });
  return { clock, sender, seen, send };
}

test('a state that is larger than what a follower keeps in memory goes to one whose disk is slower than the network', async () => {
  const { clock, sender, seen, send } = await transfer(80 * MIB);
  await during(clock, send());
  await clock.run(1_000);
  expect(seen).toMatchObject({ whole: true, givenUp: 0 });
  expect(sender.sentCount).toBe(1);
});

test('a follower of a release that does not say what it has written is not waited for', async () => {
  const { clock, sender, send } = await transfer(24 * MIB, false);
  await during(clock, send());
  expect(sender.sentCount).toBe(1);
});

test('a transfer that waits for a disk ends with the link, and when the disk stands still: the next request starts over', async () => {
  for (const end of ['link', 'disk']) {
    const { clock, sender, send } = await transfer(24 * MIB);
    const first = send();
    await clock.run(50);
    // The follower sends no more progress reports.
    sender.written = () => undefined;
    await clock.run(1_000);
    const before = clock.monotonicMs();
    if (end === 'link') sender.lost(FOLLOWER);
    await during(clock, first);
    expect(clock.monotonicMs() - before).toBeLessThan(end === 'link' ? 100 : 11_000);
    expect(sender.sentCount).toBe(0);
  }
});

test('a follower without space for a state is not sent the rest of it', async () => {
  const { clock, sender, seen, send } = await transfer(80 * MIB, true, 2 * MIB);
  await during(clock, send());
  await clock.run(1_000);
  expect(seen).toMatchObject({ whole: false, givenUp: 1 });
  expect(seen.sentBytes).toBeLessThan(40 * MIB);
  expect(sender.sentCount).toBe(0);
});
