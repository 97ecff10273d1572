import { GroupPort } from '../../../src/client/admin/group-port.ts';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { RequestOp, Requests } from '../../../src/protocol/operations.ts';
import { FakeClock } from './fake-clock.ts';

export type Leaders = <O extends RequestOp>(
  brokerName: string,
  op: O,
  body: Requests[O],
  timeoutMs: number,
) => Promise<object>;

/**
 * A real port on a client without connections, which knows these broker groups and the route of no topic.
 * @param askLeader returns the reply of a leader
 * @param parts replace those of the client's core
 */
export function fakePort(brokerNames: readonly string[], askLeader: Leaders, parts: object = {}): GroupPort {
  const router = {
    leader: () => ({ ready: true }),
    findBrokerNames: async () => brokerNames,
    findBrokers: async () => brokerNames.map((brokerName) => ({ brokerName, replicas: [{ replicaId: 1 }] })),
    find: () => Promise.reject(new LedgerError('NO_ROUTE')),
    topic: () => undefined,
  };
  return new GroupPort({ io: { clock: new FakeClock() }, router, askLeader, ...parts } as unknown as ClientCore);
}
