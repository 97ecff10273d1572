import { Logins } from '../../../src/broker/admin/access/logins.ts';
import { Users } from '../../../src/broker/admin/access/state/users.ts';
import type { StreamConnection } from '../../../src/io/net.ts';
import { PeerLink } from '../../../src/replica/peers/peer-link.ts';
import { type Canary, MANY_SNAPSHOTS, patch } from './canary.ts';

export const USER_CANARIES: readonly Canary[] = [
  {
    name: 'two changes of a user at once both count',
    breaks: 'a change of a user that another one overtook is refused',
    caughtBy: ['users differ'],
    workloads: ['users'],
    faults: ['slowDisk'],
    plant: () =>
      patch(
        Users.prototype,
        'handle',
        (original) =>
          function (this: Users, command: object) {
            return original.call(this, { ...command, repairs: true });
          },
      ),
  },
  {
    name: 'a restored state has no users',
    breaks: 'users are in the log, every replica knows the same',
    caughtBy: ['state differs', 'users differ'],
    workloads: ['users'],
    config: MANY_SNAPSHOTS,
    faults: ['kill'],
    plant: () => patch(Users.prototype, 'unpack', () => () => undefined),
  },
  {
    name: 'a client without a login is admitted',
    breaks: 'with clientAccess=enforce every client must log in',
    // A client without a user sees no topics, which another checker notices, too.
    caughtBy: ['stranger admitted', 'topic lost'],
    workloads: ['logins'],
    plant: () => {
      const original = Object.getOwnPropertyDescriptor(Logins.prototype, 'areRequired') as PropertyDescriptor;
      Object.defineProperty(Logins.prototype, 'areRequired', { ...original, get: () => false });
      return () => Object.defineProperty(Logins.prototype, 'areRequired', original);
    },
  },
  {
    name: 'a replica that dials leaves the TLS connection out of its proofs',
    breaks: 'with TLS, the proofs of both replicas cover the connection that they are sent on',
    caughtBy: ['not live'],
    workloads: ['logins'],
    plant: () =>
      patch(
        PeerLink.prototype,
        'attach',
        (original) =>
          function (this: PeerLink, connection: StreamConnection) {
            // Only a connection that is being dialled has no other end yet.
            if (connection.remoteAddress === '') Object.defineProperty(connection, 'binding', { value: undefined });
            original.call(this, connection);
          },
      ),
  },
];
