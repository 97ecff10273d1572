import type { Clock } from '../../io/clock.ts';
import { isOutOfSpace } from '../../io/disk.ts';
import { sleep } from '../../io/waits.ts';
import { SnapshotDamagedError } from '../../log/metadata/snapshot-format.ts';
import type { SnapshotReceiver, SnapshotStore } from '../../log/metadata/snapshot-store.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { ReplicaId } from '../../raft/types.ts';
import { RepairStopped } from './repair.ts';
import { RepairKind, RepairStatus } from './repair-frames.ts';
import type { OwnAnswer, RepairPeers } from './repair-peers.ts';

const SLICE_BYTES = 1024 * 1024;
const RETRY_MS = 500;

type Given = 'done' | 'missing' | 'later';

export interface SnapshotRepairPorts {
  readonly clock: Clock;
  others(): readonly ReplicaId[];
  readonly onEvent: ReportEvent;
}

/**
 * Fetches the snapshot at a segment's head from a peer; all replicas have the same one at that position. Asks until a
 * peer has provided it or every other replica has answered.
 * @returns false when none has it. Rejects with RepairStopped.
 */
export async function repairSnapshot(
  ports: SnapshotRepairPorts,
  peers: Pick<RepairPeers, 'ask' | 'reachable' | 'isStopped'>,
  store: SnapshotStore,
  position: number,
): Promise<boolean> {
  for (;;) {
    const given = await askForSnapshot(ports, peers, store, position);
    if (given !== 'later') return given === 'done';
    await sleep(ports.clock, RETRY_MS);
  }
}

/**
 * Asks each reachable replica once.
 * @returns `missing` when every other replica has answered and none has it. Rejects with RepairStopped.
 */
export async function askForSnapshot(
  ports: Omit<SnapshotRepairPorts, 'clock'>,
  peers: Pick<RepairPeers, 'ask' | 'reachable' | 'isStopped'>,
  store: SnapshotStore,
  position: number,
): Promise<Given> {
  if (peers.isStopped) throw new RepairStopped('stopped');

  const without = new Set<ReplicaId>();
  for (const peer of peers.reachable) {
    const found = await fetchFrom(peers, peer, store, position);
    if (found === 'done') {
      ports.onEvent('snapshot repaired', { position, peer });
      return 'done';
    }
    if (found === 'missing') without.add(peer);
  }

  return ports.others().every((id) => without.has(id)) ? 'missing' : 'later';
}

async function fetchFrom(
  peers: Pick<RepairPeers, 'ask'>,
  peer: ReplicaId,
  store: SnapshotStore,
  position: number,
): Promise<Given> {
  let receiver: SnapshotReceiver | null = null;
  try {
    for (;;) {
      const answer = await peers.ask(peer, RepairKind.snapshot, position, receiver?.receivedBytes ?? 0);
      if (answer === null || answer.status === RepairStatus.busy) return 'later';
      if (answer.status !== RepairStatus.ok || answer.bytes.length === 0) return 'missing';

      receiver ??= await store.receive(true);
      await receiver.write(answer.bytes);
      if (receiver.receivedBytes < answer.a) continue;
      if (receiver.meta?.position !== position) return 'missing';

      const whole = receiver;
      receiver = null;
      await whole.finish();
      return 'done';
    }
  } catch (error) {
    // There is no space for the copy now. Do not stop: retention may free some.
    if (isOutOfSpace(error)) return 'later';
    if (!(error instanceof SnapshotDamagedError)) throw error;
    return 'missing';
  } finally {
    await receiver?.abort();
  }
}

/** Answers a peer with a slice of the snapshot at a segment's head. */
export async function answerSnapshot(store: SnapshotStore, position: number, offset: number): Promise<OwnAnswer> {
  const meta = store.list().find((one) => one.position === position);
  if (meta === undefined) return { status: RepairStatus.missing };

  const bytes = new Uint8Array(SLICE_BYTES);
  try {
    const readBytes = await store.readSlice(meta, bytes, offset);
    return { status: RepairStatus.ok, a: store.fileBytes(meta), bytes: bytes.subarray(0, readBytes) };
  } catch (error) {
    // The snapshot is damaged, or retention deleted it during the read.
    if (!store.list().includes(meta)) return { status: RepairStatus.missing };
    if (isOutOfSpace(error)) return { status: RepairStatus.busy };
    throw error;
  }
}
