import type { Log, LogCursor } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { ReplicaId } from '../../raft/types.ts';
import { RepairKind, RepairStatus } from './repair-frames.ts';
import type { OwnAnswer, RepairPeers } from './repair-peers.ts';

export interface SliceComparerPorts {
  readonly log: Log;
  readonly peers: Pick<RepairPeers, 'ask' | 'reachable'>;
  readonly onEvent: ReportEvent;
}

/** Maximum number of entries that a peer hashes for one question. */
const MAX_HASH_ENTRIES = 1_000_000;

/**
 * Compares verified slices of the log with the peers by hash, with one peer after the other. When both copies are whole
 * but differ, it finds and reports the first group that differs: checksums cannot tell which copy is right.
 */
export class SliceComparer {
  readonly #ports: SliceComparerPorts;
  #rotation = 0;
  compared = 0;
  differences = 0;

  constructor(ports: SliceComparerPorts) {
    this.#ports = ports;
  }

  /** @param crc checksum of the whole groups behind `from` up to `lastIndex`, which have `sizeBytes` in total */
  async compare(from: LogCursor, lastIndex: number, crc: number, sizeBytes: number): Promise<void> {
    const { peers, log, onEvent } = this.#ports;
    const { reachable } = peers;
    const peer = reachable[this.#rotation % Math.max(1, reachable.length)];
    this.#rotation++;
    if (peer === undefined) return;

    const answer = await peers.ask(peer, RepairKind.hash, from.index + 1, lastIndex);
    // The peer is behind, has trimmed its log further, or is repairing its own copy: a later pass compares again.
    if (answer?.status !== RepairStatus.ok) return;

    this.compared++;
    if (answer.a === crc && answer.b === sizeBytes) return;

    const index = await this.#firstDifference(peer, from.index + 1, lastIndex);
    if (index === null || index < log.firstIndex) return;

    this.differences++;
    const boundary = await log.boundaryAt(index - 1);
    onEvent('logs differ', { peer, index, position: boundary?.position ?? 0 });
  }

  /** Binary search: one more question for each doubling of the slice. */
  async #firstDifference(peer: ReplicaId, firstIndex: number, lastIndex: number): Promise<number | null> {
    const { peers, log } = this.#ports;
    const differs = async (toIndex: number): Promise<boolean | null> => {
      const answer = await peers.ask(peer, RepairKind.hash, firstIndex, toIndex);
      if (answer?.status !== RepairStatus.ok) return null;

      const own = await log.hashRange(firstIndex, toIndex);
      return own.crc !== answer.a || own.sizeBytes !== answer.b;
    };

    const rangeDiffers = await differs(lastIndex);
    if (rangeDiffers !== true) return null;

    let low = firstIndex;
    let high = lastIndex;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const found = await differs(middle);
      if (found === null) return null;
      if (found) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}

/** Answers a peer's question: hash of the whole groups of a committed range. */
export async function answerHash(
  log: Log,
  firstIndex: number,
  lastIndex: number,
  committedIndex: number,
): Promise<OwnAnswer> {
  const maxIndex = Math.min(committedIndex, log.durableIndex);
  const isHere = firstIndex >= log.firstIndex && lastIndex <= maxIndex && firstIndex <= lastIndex;
  if (!isHere || lastIndex - firstIndex > MAX_HASH_ENTRIES) return { status: RepairStatus.missing };

  try {
    const { crc, sizeBytes } = await log.hashRange(firstIndex, lastIndex);
    return { status: RepairStatus.ok, a: crc, b: sizeBytes };
  } catch (error) {
    // Retention deleted the range during the read.
    if (firstIndex < log.firstIndex) return { status: RepairStatus.missing };
    throw error;
  }
}
