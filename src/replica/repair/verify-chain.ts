import type { Log } from '../../log/types.ts';
import type { LogDamage, VerifyChainRequest, VerifyChainResponse } from '../../protocol/operations/replicas.ts';
import type { StateMachine } from '../types.ts';

/** Entries of one slice: small enough to find a difference, large enough for a short answer. */
const SLICE_ENTRIES = 16_384;

/**
 * Hashes a range of the log in slices that end at group boundaries, which are the same on all replicas.
 * @param request indexes; a fromIndex below the log's start is raised to that start
 */
export async function verifyChain(
  log: Log,
  stateMachine: StateMachine,
  appliedIndex: () => number,
  request: VerifyChainRequest,
  damages: () => readonly LogDamage[] = () => [],
): Promise<VerifyChainResponse> {
  for (;;) {
    const fromIndex = Math.max(request.fromIndex, log.firstIndex);
    try {
      const answer = await hashSlices(log, stateMachine, appliedIndex, { ...request, fromIndex }, damages);
      if (log.firstIndex <= answer.toIndex + 1) return answer;
    } catch (error) {
      if (log.firstIndex <= fromIndex) throw error;
    }
    // Retention has deleted entries of the range before they were hashed.
  }
}

async function hashSlices(
  log: Log,
  stateMachine: StateMachine,
  appliedIndex: () => number,
  request: VerifyChainRequest,
  damages: () => readonly LogDamage[],
): Promise<VerifyChainResponse> {
  const { fromIndex } = request;
  const toIndex = Math.min(request.toIndex, log.durableIndex);
  const slices: VerifyChainResponse['slices'][number][] = [];
  const known = new Set(damages());

  let first = fromIndex;
  while (first <= toIndex) {
    // Read the boundary from the log: after a restart, a replica has fewer groups in memory than others.
    const before = await log.boundaryAt(first - 1);

    // One group may hold more entries than a slice.
    let last = 0;
    let wanted = first - 1;
    while (last < first && wanted < toIndex) {
      wanted = Math.min(toIndex, wanted + SLICE_ENTRIES);
      const boundary = await log.boundaryAt(wanted);
      last = boundary?.index ?? 0;
    }
    if (before === null || last < first || last > toIndex) break;

    const { crc } = await log.hashRange(first, last);
    slices.push({ firstIndex: first, lastIndex: last, position: before.position, hash: crc });
    first = last + 1;
  }

  const digestIndex = appliedIndex();
  // A read that finds damage waits for its repair. So the hash covers the repaired bytes, and the answer lists the
  // damage separately.
  const isHashed = ({ index }: LogDamage): boolean => index >= fromIndex && index < first;
  const met = damages().filter((damage) => !known.has(damage) && isHashed(damage));

  const checkpoint = stateMachine.digestCheckpoint;
  const answer = {
    fromIndex,
    toIndex: first - 1,
    slices,
    stateDigest: stateMachine.digest(),
    digestIndex,
    ...(checkpoint && { checkpoint }),
  };
  return met.length === 0 ? answer : { ...answer, damages: met };
}
