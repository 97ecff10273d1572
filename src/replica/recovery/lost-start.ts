import type { Clock } from '../../io/clock.ts';
import { sleep } from '../../io/waits.ts';
import { BLOCK_BYTES } from '../../log/layout.ts';
import { EMPTY_LOG_START } from '../../log/recovery/recovered-files.ts';
import { segmentBase } from '../../log/segments/segment.ts';
import type { LogBoundary } from '../../log/types.ts';
import type { ReplicaId } from '../../raft/types.ts';
import { RepairKind, RepairStatus } from '../repair/repair-frames.ts';
import type { RepairPeers } from '../repair/repair-peers.ts';

/**
 * How long a start waits for a peer that has the lost segments. Then the log begins behind them, and the next start
 * asks again.
 */
const TIMEOUT_MS = 5_000;
const RETRY_MS = 100;

/**
 * The heads of segments that are missing before the oldest file, oldest first. A trim deletes the summary of a segment
 * before its file, so a summary without a file shows a loss.
 * @param summaries names of the summary files
 * @param heads the snapshots at heads of segments: a log can begin only there, or with its very first entry
 */
export function lostHeads(
  summaries: readonly string[],
  heads: readonly LogBoundary[],
  oldestBase: number,
): LogBoundary[] {
  const bases = new Set(summaries.map(segmentBase));
  const isLost = ({ position }: LogBoundary): boolean => position < oldestBase && bases.has(position - BLOCK_BYTES);
  return [EMPTY_LOG_START, ...heads].filter(isLost);
}

/** @returns the first of `heads` at which a peer still has the log; null: none */
export async function firstHeadAtPeer(
  { clock, others }: { readonly clock: Clock; others(): readonly ReplicaId[] },
  peers: Pick<RepairPeers, 'ask' | 'reachable'>,
  heads: readonly LogBoundary[],
): Promise<LogBoundary | null> {
  const untilMs = clock.monotonicMs() + TIMEOUT_MS;

  while (others().length > 0 && clock.monotonicMs() < untilMs) {
    for (const head of heads) {
      for (const peer of peers.reachable) {
        const answer = await peers.ask(peer, RepairKind.groups, head.index + 1, head.position);
        if (answer?.status === RepairStatus.ok) return head;
      }
    }
    await sleep(clock, RETRY_MS);
  }

  return null;
}
