import { atOnce, NO_LIMIT } from '../../src/base/task.ts';
import { FIRST_FEATURE_LEVEL } from '../../src/broker/admin/settings/state/feature-level.ts';
import { topicDescription } from '../../src/broker/streams/groups/describe.ts';
import type { BrokerConfig } from '../../src/config.ts';
import type { Io } from '../../src/io/io.ts';
import { LARGEST_GROUP_BYTES } from '../../src/log/group-codec.ts';
import { LedgerError } from '../../src/protocol/errors.ts';
import { Server, type ServerOptions } from '../../src/server.ts';
import { recordsOf } from '../tools/support/users.ts';
import type { StartBroker } from './broker-hook.ts';
import { accessWithLogins } from './logins.ts';

/** Small memory limits, and frequent checks of retention. */
export const simulatedOptions = (io: Io, config: BrokerConfig): ServerOptions => ({
  // Few slots save memory. The capacity is that of production, so that no file becomes full in a run (derived-rot.ts).
  indexFileSizes: { slots: 1024, capacity: 1_048_576 },
  hotTail: { chunkBytes: LARGEST_GROUP_BYTES, maxChunks: 6 },
  // Some replicas write only into holes of their files, the others only over zeros.
  holeWriteBytes: config.replicaId % 2 === 0 ? 0 : Number.POSITIVE_INFINITY,
  limits: { retentionCheckMs: 1_000 },
  ...(config.clientAccess === 'enforce' ? { access: accessWithLogins(io) } : {}),
});

/** Starts the real broker without its HTTP server. */
export const startBroker: StartBroker = (...given) => startWith({}, ...given);

/** @param more options of the server besides those of every simulation */
export async function startWith(
  more: ServerOptions,
  ...[io, config, ended, event, ofWorkloads]: Parameters<StartBroker>
): Promise<Awaited<ReturnType<StartBroker>>> {
  const server = new Server(config, io, { onEvent: event, ...simulatedOptions(io, config), ...ofWorkloads, ...more });
  void server.ended.then(ended);
  await server.start();
  return {
    status: () => server.replica?.status() ?? null,
    state: () => server.stateMachine,
    featureLevel: () => server.stateMachine?.featureLevel ?? FIRST_FEATURE_LEVEL,
    logTimeMs: () => server.replica?.logTimeMs() ?? 0,
    minOffset: (topic, queueId) => server.stateMachine?.topics.named(topic)?.queues[queueId]?.minOffset ?? 0,
    topics: () => server.stateMachine?.topics.public().map((topic) => atOnce(topicDescription(topic, NO_LIMIT))) ?? [],
    quotas: () => server.stateMachine?.quotas.all() ?? [],
    users: () => (server.stateMachine === null ? [] : recordsOf(server.stateMachine.users)),
    transfer: (target) => server.replica?.transfer(target) ?? Promise.resolve(),
    membership: () =>
      server.replica === null ? null : { now: server.replica.membership(), index: server.replica.membershipIndex },
    addReplica: (member) => server.replica?.addReplica(member) ?? Promise.reject(new LedgerError('NOT_LEADER')),
    removeReplica: (replicaId) =>
      server.replica?.removeReplica(replicaId) ?? Promise.reject(new LedgerError('NOT_LEADER')),
  };
}
