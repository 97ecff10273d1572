/**
 * Seen: `ledgermq verify` ended with INTERNAL, because retention deleted the entries that a replica was about to hash.
 */
import { expect, test } from 'vitest';
import { verifyReplicas } from '../../../src/cli/commands/verify-replicas.ts';
import type { AdminSession } from '../../../src/cli/connection/admin-session.ts';
import type { CommitLog } from '../../../src/log/commit-log.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { VerifyChainRequest } from '../../../src/protocol/operations/replicas.ts';
import { verifyChain } from '../../../src/replica/repair/verify-chain.ts';
import type { StateMachine } from '../../../src/replica/types.ts';
import { appendDurable, newDisk, openLog } from '../../tools/support/log/support.ts';

const SEGMENT_BYTES = 256 * 1024;
const ENTRIES = 40;
const state = { digest: () => 1, digestCheckpoint: { index: 30, digest: 2 } } as StateMachine;

/** A log of several segments, none of which is in memory. */
async function coldLog(): Promise<CommitLog> {
  const world = newDisk();
  const written = await openLog(world, { segmentBytes: SEGMENT_BYTES });
  for (let i = 1; i <= ENTRIES; i++) await appendDurable(written, i, 30_000);
  await written.log.close();
  return (await openLog(world, { segmentBytes: SEGMENT_BYTES })).log;
}

test.each(['before it is asked', 'while it hashes'])(
  'one replica trims its log %s: the rest is compared',
  async (when) => {
    const logs = [await coldLog(), await coldLog()] as const;
    const cut = () => logs[1].trimTo(2 * SEGMENT_BYTES);
    const hashRange = logs[1].hashRange.bind(logs[1]);
    if (when === 'while it hashes') logs[1].hashRange = (from, to) => cut().then(() => hashRange(from, to));
    const status = { firstIndex: 1, commitIndex: ENTRIES, appliedIndex: ENTRIES, durableIndex: ENTRIES };
    const askReplica = async (at: 0 | 1, _op: number, request: VerifyChainRequest) => {
      if (when === 'before it is asked') await cut();
      return { body: await verifyChain(logs[at], state, () => ENTRIES, request) };
    };
    const replicas = [0, 1].map((at) => ({ replicaId: at + 1, endpoint: at, status }));
    const session = {
      replicas: async () => replicas,
      broker: () => ({ replicas }),
      core: { askReplica },
    } as unknown as AdminSession;
    const result = await verifyReplicas(session, 'a', 1_000);
    expect(logs[1].firstIndex).toBeGreaterThan(1);
    expect(result).toMatchObject({ identical: true, fromIndex: logs[1].firstIndex, toIndex: ENTRIES });
  },
);

/**
 * A group of one replica that fails the first request for hashes.
 * @param isTrimmed whether it has trimmed its log by then
 */
async function failingOnce(isTrimmed: boolean): Promise<{ log: CommitLog; session: AdminSession }> {
  const log = await coldLog();
  let hasFailed = false;
  const askReplica = async (_at: number, _op: number, request: VerifyChainRequest) => {
    if (hasFailed) return { body: await verifyChain(log, state, () => ENTRIES, request) };
    hasFailed = true;
    if (isTrimmed) await log.trimTo(2 * SEGMENT_BYTES);
    throw new LedgerError('INTERNAL', 'RangeError: index 1 is not in the log');
  };
  const status = () => ({
    firstIndex: log.firstIndex,
    commitIndex: ENTRIES,
    appliedIndex: ENTRIES,
    durableIndex: ENTRIES,
  });
  const replicas = () => [{ replicaId: 1, endpoint: 0, status: status() }];
  const session = { replicas: async () => replicas(), broker: () => ({ replicas: replicas() }), core: { askReplica } };
  return { log, session: session as unknown as AdminSession };
}

test('a replica of an older release fails because of a trim: the rest is compared', async () => {
  const { log, session } = await failingOnce(true);
  expect(await verifyReplicas(session, 'a', 1_000)).toMatchObject({
    identical: true,
    fromIndex: log.firstIndex,
    toIndex: ENTRIES,
  });
  expect(log.firstIndex).toBeGreaterThan(1);
});

test('a failure without a trim is reported', async () => {
  const { session } = await failingOnce(false);
  await expect(verifyReplicas(session, 'a', 1_000)).rejects.toThrow('index 1 is not in the log');
});

test('a trim of entries that are hashed already changes no answer', async () => {
  const log = await coldLog();
  const hashRange = log.hashRange.bind(log);
  log.hashRange = (from, to) => hashRange(from, to).finally(() => log.trimTo(2 * SEGMENT_BYTES));
  expect(await verifyChain(log, state, () => ENTRIES, { fromIndex: 1, toIndex: ENTRIES })).toMatchObject({
    fromIndex: 1,
    toIndex: ENTRIES,
    checkpoint: { index: 30, digest: 2 },
  });
});
