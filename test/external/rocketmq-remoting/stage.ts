import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { pipeline } from 'node:stream';
import { expect } from 'vitest';
import type { Admin, LedgerClient } from '../../../src/index.ts';
import { TestCluster, until } from '../../integration/e2e/test-cluster.ts';
import { TestClient } from '../../tools/support/gateway/test-client.ts';
import {
  type Access,
  type How,
  type Outgoing,
  type Received,
  type RemotingDriver,
  type Result,
  remotingAddress,
  type Subscription,
} from './commands.ts';

/** On a busy machine, sends and deliveries take many times as long. */
export const WAIT_MS = 300_000;
export const BROKER_GROUPS = ['a', 'b'];
/** The checks of a transaction must not run out while its producer is slow. */
const SETTINGS = { transactionTimeoutMs: 1_000, transactionCheckIntervalMs: 1_000, transactionCheckMax: 1_000 };

export const bodies = (received: readonly { readonly body: string }[]): string[] => received.map(({ body }) => body);
export const sorted = (texts: readonly string[]): string[] => texts.toSorted((a, b) => (a < b ? -1 : 1));
export const numbers = (count: number, prefix = ''): string[] =>
  Array.from({ length: count }, (_, i) => `${prefix}${i}`);
const portOf = (address: string): number => Number(address.split(':')[1]);

type Bodies = readonly { readonly body: string }[];

export async function untilAll(received: Bodies | (() => Bodies), wanted: readonly string[]): Promise<void> {
  const missing = (): string[] => {
    const got = new Set(bodies(typeof received === 'function' ? received() : received));
    return wanted.filter((body) => !got.has(body));
  };
  await until('all messages are received', () => missing().length === 0, WAIT_MS).catch((error: Error) => {
    throw new Error(`${error.message}; missing: ${missing().slice(0, 20).join(', ')}`);
  });
}

/** Expects every send to succeed. */
export async function send(
  driver: RemotingDriver,
  client: string,
  how: How,
  messages: readonly Outgoing[],
): Promise<readonly Result[]> {
  const results = await driver.ask({ do: 'send', client, how, messages });
  expect(results.flatMap(({ error }) => error ?? [])).toEqual([]);
  return results;
}

/**
 * Starts a consumer. By default it is a push consumer, and its group has its name.
 * @returns what it has received, and will receive
 */
export async function consume(
  driver: RemotingDriver,
  client: string,
  options: Access & Partial<Subscription> & { readonly topic: string },
): Promise<readonly Received[]> {
  await driver.ask({ do: 'consume', client, kind: 'push', group: client, filter: '*', maxRetries: 16, ...options });
  return driver.received(client);
}

/** The clients of one machine. */
export interface Machine {
  readonly access: Access;
  /** By broker group: the id of the replica that the routes name. */
  readonly replicas: ReadonlyMap<string, number>;
}

/**
 * Two broker groups of three replicas, and two machines with clients that use different brokers in both. The host that
 * asks for a route decides the brokers in it. So a machine is a relay for the name service, which connects from another
 * address of loopback.
 */
export class Stage {
  readonly cluster: TestCluster;
  readonly native: LedgerClient;
  readonly admin: Admin;
  readonly #relays: Server[] = [];
  here!: Machine;
  there!: Machine;

  private constructor(cluster: TestCluster) {
    this.cluster = cluster;
    this.native = cluster.client();
    this.admin = this.native.admin();
  }

  static async start(): Promise<Stage> {
    const stage = new Stage(await TestCluster.start(SETTINGS, { groups: BROKER_GROUPS.length }));
    stage.here = await stage.#machine(1);
    let tries = 0;
    const usesOthers = async (): Promise<boolean> => {
      stage.there = await stage.#machine(2 + (tries++ % 250));
      return BROKER_GROUPS.every((name) => stage.here.replicas.get(name) !== stage.there.replicas.get(name));
    };
    await until('a machine uses other brokers', usesOthers, WAIT_MS);
    return stage;
  }

  /** @param queues in each broker group */
  async topic(name: string, queues = 2): Promise<string> {
    await this.admin.createTopic(name, { queues });
    return name;
  }

  /**
   * In each broker group, makes the broker of the clients `here` the leader and kills it. So the others lose only the
   * leader.
   */
  async killLeaders(): Promise<void> {
    const { local } = this.cluster;
    for (const [name, replicaId] of this.here.replicas) {
      const leads = async (): Promise<boolean> => {
        await this.cluster.cli('raft', 'transfer', '--group', name, '--to', String(replicaId));
        return (await local.leader(name)) === replicaId;
      };
      await until(`replica ${replicaId} leads ${name}`, leads, WAIT_MS);
      await local.kill(replicaId, name);
    }
  }

  async restartKilled(): Promise<void> {
    await Promise.all(
      [...this.here.replicas].map(([name, replicaId]) => this.cluster.local.restart(replicaId, WAIT_MS, name)),
    );
  }

  async stop(): Promise<void> {
    for (const relay of this.#relays) relay.close();
    await this.cluster.stop();
  }

  async #machine(host: number): Promise<Machine> {
    const { replicas } = this.cluster.local;
    const relay = createServer((client) => {
      const running = replicas.filter((replica) => replica.running);
      const broker = running[host % running.length];
      if (broker === undefined) return void client.destroy();
      const port = portOf(remotingAddress(broker.endpoint));
      pipeline(client, connect({ host: '127.0.0.1', port, localAddress: `127.0.0.${host}` }), client, () => undefined);
    });
    this.#relays.push(relay);
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    const { port } = relay.address() as AddressInfo;
    await using client = new TestClient(port);
    const route = JSON.parse((await client.ask('getRouteInfoByTopic', { topic: '%RETRY%any' })).body.toString());
    const addresses = (route.brokerDatas as { brokerAddrs: { 0: string } }[]).map(({ brokerAddrs }) => brokerAddrs[0]);
    const named = replicas.filter(({ endpoint }) => addresses.includes(remotingAddress(endpoint)));
    expect(named.map(({ brokerName }) => brokerName)).toEqual(BROKER_GROUPS);
    return {
      access: { nameServer: `127.0.0.1:${port}` },
      replicas: new Map(named.map(({ brokerName, replicaId }) => [brokerName, replicaId])),
    };
  }
}
