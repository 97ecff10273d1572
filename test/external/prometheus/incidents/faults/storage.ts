/* Disks that are full, hang or change their data, and an archive that cannot follow. */

import assert from 'node:assert/strict';
import { writeU32 } from '../../../../../src/base/bytes.ts';
import { crc32 } from '../../../../../src/base/crc.ts';
import {
  completeHeaders,
  type GroupHeader,
  newEntryView,
  readEntry,
  readGroupHeader,
  writeEntry,
} from '../../../../../src/log/group-codec.ts';
import { BLOCK_BYTES, GROUP_HEADER_BYTES } from '../../../../../src/log/layout.ts';
import { patch } from '../../../../sim/canaries/canary.ts';
import { Subject } from '../incident.ts';
import { NOISE, SMALL_LOG } from '../scenes.ts';
import type { Stage } from '../stage.ts';
import { type Fault, keepSending } from './fault.ts';

const FIRST_SEGMENT = `/data/commitlog/${'0'.repeat(20)}`;
/** One pass over the log takes half a minute in place of a day. */
const QUICK_SCRUB = { scrubHours: 1 / 120 };

/** The group `orders` has no consumer, and these many messages of 64 KB wait for it. */
async function pileUp(stage: Stage, messages: number): Promise<void> {
  const orders = new Subject('orders', 'stream', stage);
  await orders.desert();
  for (let count = 0; count < messages; count++) await orders.send({ body: NOISE });
}

/** Changes the last byte of a write group's only entry, and makes its checksums right again. */
function forge(group: Uint8Array): void {
  const { dataBytes, logTimeMs, previousChecksum } = readGroupHeader(group) as GroupHeader;
  const entry = newEntryView();
  readEntry(group, GROUP_HEADER_BYTES, entry);

  const body = Uint8Array.from(entry.body).fill(0xff, -1);
  const bodyChecksum = crc32(body.subarray(4));
  writeU32(body, 0, bodyChecksum);
  writeEntry(group, GROUP_HEADER_BYTES, { ...entry, body, bodyChecksum });
  completeHeaders(group, GROUP_HEADER_BYTES, dataBytes, logTimeMs, previousChecksum);
}

export const OF_STORAGE: Readonly<Record<string, Fault>> = {
  'a backlog fills the disk': {
    minutes: 7,
    config: { ...SMALL_LOG, retentionHours: 72 },
    alerts: ['BacklogFillsDisk', 'DiskNearlyFull', 'SendErrors', 'WritesRefused'],
    shows: {
      BacklogFillsDisk: { 'ledgermq cluster check': /Backlog fills the disks: orders\./ },
      DiskNearlyFull: { 'ledgermq cluster check': /Disk full: a-1/ },
      WritesRefused: { 'ledgermq cluster check': /Only the reserve is left/ },
      SendErrors: { 'ledgermq cluster check': /DISK_FULL/ },
    },
    async happen(stage) {
      const { disk } = stage.leader;
      await pileUp(stage, 150);
      disk.capacityBytes = Math.round(disk.usedBytes() / 0.96);
      keepSending(stage);
    },
  },
  'the disk of a follower hangs': {
    groups: { a: 3 },
    minutes: 2.5,
    alerts: ['DiskStuck'],
    shows: { DiskStuck: { 'disk stuck': /waitingMs/ } },
    async happen(stage) {
      stage.followers[0].disk.faults.frozenUntilUs = Number.MAX_SAFE_INTEGER;
      keepSending(stage);
    },
  },
  'the log exceeds retentionBytes while the store is down': {
    minutes: 3,
    hasArchive: true,
    config: { ...SMALL_LOG, retentionHours: 72, retentionBytes: 4 * SMALL_LOG.segmentBytes },
    alerts: ['ArchiveGap', 'MessagesLost'],
    shows: {
      ArchiveGap: { 'ledgermq archive status --from URL': /RESTORABLE FROM.*has a known gap/s },
      MessagesLost: { 'ledgermq retention drops': /orders +orders +a +[1-9]\d* .* size/ },
    },
    async happen(stage) {
      stage.store.isDown = true;
      await pileUp(stage, 100);
      await stage.sleep(60_000);
      stage.store.isDown = false;
    },
  },
  'the memory of a follower changes an entry that it applies': {
    groups: { a: 3 },
    minutes: 3,
    alerts: ['DigestMismatch'],
    shows: { DigestMismatch: { 'ledgermq verify': /DIFFER: state/ } },
    async happen(stage) {
      const state = stage.followers[0].server?.stateMachine ?? assert.fail();
      const restore = patch(state, 'apply', (apply) => (entry: { logTimeMs: number }) => {
        restore();
        apply.call(state, { ...entry, logTimeMs: entry.logTimeMs - 1 });
      });
      keepSending(stage);
    },
  },
  'a follower has other bytes with valid checksums': {
    groups: { a: 3 },
    minutes: 2,
    config: QUICK_SCRUB,
    alerts: ['ReplicasDiffer'],
    shows: { ReplicasDiffer: { 'ledgermq verify': /DIFFER: log entries/ } },
    async happen(stage) {
      const [follower] = stage.followers;
      await new Subject('orders', 'stream', stage).send();
      await stage.sleep(1_000);
      const { position, sizeBytes } =
        follower.server?.recovered?.log.groupAt(stage.leader.server?.replica?.commitIndex() ?? 0) ?? assert.fail();
      await follower.stop();
      follower.disk.damage(FIRST_SEGMENT, position, forge, sizeBytes);
      follower.start();
    },
  },
  'a log is damaged, and the other replicas are down': {
    groups: { a: 3 },
    minutes: 11.5,
    config: QUICK_SCRUB,
    alerts: ['BrokerDead', 'DamageFound', 'DamageNotRepaired', 'MajorityDown', 'NoLeader', 'ReplicaDown'],
    shows: { DamageNotRepaired: { 'ledgermq cluster status': /unreachable.*unreachable/s } },
    async happen({ leader, followers }) {
      for (const replica of followers) replica.kill();
      leader.disk.damage(FIRST_SEGMENT, BLOCK_BYTES + GROUP_HEADER_BYTES, (bytes) => bytes.fill(0xff));
    },
  },
};
