import { hash } from 'node:crypto';
import { hostOf } from '../../../base/host-port.ts';
import { remotingAddressOf } from '../../../config/remoting-addresses.ts';
import { REMOTING_PORT_OFFSET } from '../../../config/rocketmq-port.ts';
import type { BrokerRoute } from '../../../protocol/operations/routes.ts';
import type { RemotingRequest } from './request.ts';
import { hostBytesOf } from './stored-message.ts';

/**
 * A replica that has just started loads its gateway and catches up. On a busy machine that takes longer than a send
 * may.
 */
export const WARM_UP_MS = 20_000;

type Asker = Pick<RemotingRequest, 'cluster' | 'connection'>;

/** An entry of `brokerDatas` in a route, and of `brokerAddrTable` in the description of the cluster. */
export interface BrokerData {
  readonly cluster: string;
  readonly brokerName: string;
  /** Producers use only the key 0. Further keys would give clients no failover, only more heartbeats to send. */
  readonly brokerAddrs: { readonly 0: string };
}

/**
 * The one address under which a client reaches each broker group. It must lead to a replica of that group, because many
 * requests do not name the group. Any replica will do, since it passes requests on to its leader.
 */
export class BrokerAddresses {
  readonly #setting: string;
  readonly #ownBrokerName: string;
  /** By broker group and id of a running replica: the monotonic time from which it gets clients. */
  readonly #warmFromMs = new Map<string, ReadonlyMap<number, number>>();
  /** A connection is nearly always about one broker group. */
  readonly #lastStoreHost = new WeakMap<Asker['connection'], { readonly brokerName: string; readonly bytes: Buffer }>();

  /** @param setting remotingAddresses */
  constructor(setting: string, ownBrokerName: string) {
    this.#setting = setting;
    this.#ownBrokerName = ownBrokerName;
  }

  /**
   * Without a setting, the host of the client selects a running replica by rendezvous hashing. So all brokers give the
   * same answer, an election moves no client, and the death of a replica stops only its share of the clients.
   * @returns `host:port`; null if no replica of the group is known
   */
  addressOf(brokerName: string, { cluster, connection }: Asker): string | null {
    const given = remotingAddressOf(this.#setting, brokerName, this.#ownBrokerName);
    if (given !== undefined) return given;
    const { router } = cluster.core;
    const replicas = [...router.brokers].find((broker) => broker.brokerName === brokerName)?.replicas ?? [];
    if (replicas.length === 0) return null;
    const running = replicas.filter(({ replicaId }) => router.replica(brokerName, replicaId)?.failedDials === 0);
    const warm = this.#warm(brokerName, running, cluster.core.io.clock.monotonicMs());
    const [chosen] = ([warm, running].find(({ length }) => length > 0) ?? replicas)
      .map(({ replicaId, endpoint }) => ({
        endpoint,
        rank: hash('sha256', `${hostOf(connection.remoteAddress)} ${brokerName} ${replicaId}`),
      }))
      .sort((a, b) => (a.rank < b.rank ? -1 : 1));
    const [, host, port] = /^\w+:\/\/(.+):(\d+)$/.exec(chosen?.endpoint ?? '') ?? [];
    return host === undefined ? null : `${host}:${Number(port) + REMOTING_PORT_OFFSET}`;
  }

  /** Leaves out the broker groups that have no address. */
  brokerDatas(brokerNames: readonly string[], asker: Asker): BrokerData[] {
    const cluster = asker.cluster.id;
    return brokerNames.flatMap((brokerName) => {
      const address = this.addressOf(brokerName, asker);
      return address === null ? [] : [{ cluster, brokerName, brokerAddrs: { 0: address } }];
    });
  }

  /**
   * The address of a broker group as messages and their ids have it. Clients connect to it to look up a message by its
   * id. It has no space for a name, so the address of this end of the connection takes the place of one.
   */
  storeHost(brokerName: string, asker: Asker): Buffer {
    const last = this.#lastStoreHost.get(asker.connection);
    if (last?.brokerName === brokerName) return last.bytes;
    const address = this.addressOf(brokerName, asker)?.replace(/^localhost:/, '127.0.0.1:');
    const bytes = hostBytesOf(address ?? '') ?? hostBytesOf(asker.connection.localAddress) ?? Buffer.alloc(8);
    this.#lastStoreHost.set(asker.connection, { brokerName, bytes });
    return bytes;
  }

  /** Leaves out the replicas that have appeared lately. Those that ran at the first call count as warm. */
  #warm(brokerName: string, running: BrokerRoute['replicas'], nowMs: number): BrokerRoute['replicas'] {
    const before = this.#warmFromMs.get(brokerName);
    const fromMsOf = (replicaId: number): number =>
      before === undefined ? nowMs : (before.get(replicaId) ?? nowMs + WARM_UP_MS);
    this.#warmFromMs.set(brokerName, new Map(running.map(({ replicaId }) => [replicaId, fromMsOf(replicaId)])));
    return running.filter(({ replicaId }) => fromMsOf(replicaId) <= nowMs);
  }
}
