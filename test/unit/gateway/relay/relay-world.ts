import type { Session } from '../../../../src/broker/requests/session.ts';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import type { ClientOptions } from '../../../../src/client/options.ts';
import { NativeGateway, type NativeGatewayOptions } from '../../../../src/gateway/native.ts';
import { Relays, type RelaysOptions } from '../../../../src/gateway/relay/relays.ts';
import type { FrameConnection, FrameHandlers, Net, TlsPeer } from '../../../../src/io/net.ts';

import { type BrokerFrame, decodeBrokerFrame } from '../../../../src/protocol/frame.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { FakeConnection } from '../../../tools/support/gateway/fake-world.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { MemoryNet } from '../../../tools/support/memory-net.ts';
import { SeededRandom } from '../../../tools/support/routing/world.ts';

export const SEED = 'ws://outside:1';
export const CLIENT_ADDRESS = '203.0.113.7:5';
export const SECRET = 'secret of the brokers';
export const endpointOf = (id: number): string => `ws://b${id}:7460`;
const IDS = [1, 2, 3];
const ROUTE = {
  brokerName: 'a',
  term: 1,
  leader: 2,
  replicas: IDS.map((replicaId) => ({ replicaId, endpoint: endpointOf(replicaId) })),
};

export interface BrokerOptions extends Partial<Pick<NativeGatewayOptions, 'logins' | 'limits'>> {
  /** null: a release without relays. */
  readonly relays?: Partial<RelaysOptions> | null;
  readonly knownBrokers?: readonly number[];
  readonly clusterId?: string;
}

export interface TestBroker {
  readonly gateway: NativeGateway;
  readonly sessions: Session[];
}

/**
 * Real gateways and a real client on a network in memory. The client reaches replica 1 at SEED, and the others as
 * `direct` says.
 */
export class RelayWorld {
  readonly clock = new ManualClock();
  readonly warnings: string[] = [];
  /** What the brokers and the client have dialled. */
  readonly brokerDials: string[] = [];
  readonly clientDials: string[] = [];
  /** The broker that the client finds at an advertised address. */
  direct: (id: number) => number | 'refused' | 'silent' = () => 'refused';
  /** The time that its connections to these addresses take to open. */
  directMs = 0;
  /** The broker that it finds at SEED. */
  entry = 1;
  /** The client's certificate, on connections with TLS. */
  certificate: TlsPeer = { holds: () => false };
  readonly #net = new MemoryNet(this.clock);
  readonly #random = new SeededRandom(1);

  async startAll(optionsOf: (id: number) => BrokerOptions = () => ({})): Promise<[TestBroker, TestBroker, TestBroker]> {
    return (await Promise.all(IDS.map((id) => this.start(id, optionsOf(id))))) as [TestBroker, TestBroker, TestBroker];
  }

  async start(
    id: number,
    { relays = {}, knownBrokers = IDS, clusterId = 'x', ...more }: BrokerOptions = {},
  ): Promise<TestBroker> {
    const { clock } = this;
    const scheduler = countingScheduler(clock);
    const sessions: Session[] = [];
    const dialFrames: Net['dialFrames'] = (url, ...rest) => {
      this.brokerDials.push(url);
      return this.#net.dialFrames(url, ...rest);
    };
    const find = (address: string): string | null => (IDS.some((one) => address === `b${one}:7460`) ? address : null);
    const cluster = { own: `b${id}:7460`, find, knownBrokers: () => knownBrokers };
    const own = {
      clock,
      scheduler,
      random: this.#random,
      net: { dialFrames },
      cluster,
      secrets: { secret: SECRET },
      maxRelays: 10,
    };
    const listenFrames: Net['listenFrames'] = async (_host, port, _maxFrameBytes, accept) => {
      this.#listen(id, accept);
      return { port, close: async () => this.kill(id) };
    };
    const gateway = await NativeGateway.listen({
      clock,
      scheduler,
      net: { listenFrames } as Net,
      host: '',
      port: 7460,
      handler: {
        greeting: { clusterId, brokerName: 'a', replicaId: id, maxBatchBytes: 1_000 },
        opened: (session) => {
          sessions.push(session);
          return null;
        },
        request: (session, { op, requestId }) =>
          op === Op.route
            ? session.respond(op, requestId, { brokers: [ROUTE], topics: [] })
            : session.respond(Op.ping, requestId, {}),
        drained: () => undefined,
        closed: () => undefined,
      },
      ...(relays === null ? {} : { relays: new Relays({ ...own, ...relays }) }),
      ...more,
    });
    return { gateway, sessions };
  }

  kill(id: number): void {
    for (const { url } of portsOf(id)) this.#net.kill(url);
  }

  client(options: ClientOptions = {}): ClientCore {
    const dialFrames: Net['dialFrames'] = (url, maxFrameBytes, handlers) => {
      this.clientDials.push(url);
      const { protocol, hostname } = new URL(url);
      const found = hostname === 'outside' ? this.entry : this.direct(Number(hostname.slice(1)));
      if (found === 'silent') return silentDial(handlers);
      const onOpen: typeof handlers.onOpen = (connection) =>
        void this.clock.setTimer(this.directMs, () => handlers.onOpen?.(connection));
      const isSlow = hostname !== 'outside' && this.directMs > 0;
      return this.#net.dialFrames(
        `${protocol}//public${found}`,
        maxFrameBytes,
        isSlow ? { ...handlers, onOpen } : handlers,
      );
    };
    const io = { clock: this.clock, random: this.#random, net: { dialFrames } as Net };
    return openCore({ endpoints: SEED, io, logger: { warn: (text) => this.warnings.push(text) }, ...options }, 'test');
  }

  /** A connection of the client to a broker, on which the test sends frames itself. */
  async raw(
    id: number,
  ): Promise<(frame: Uint8Array, op?: typeof Op.hello | typeof Op.relay) => Promise<BrokerFrame[]>> {
    const frames: Uint8Array[] = [];
    const handlers = { onFrame: (_: unknown, frame: Uint8Array) => frames.push(frame), onClose: () => undefined };
    const connection = this.#net.dialFrames(`ws://public${id}`, 1 << 20, handlers);
    await this.clock.run(20);
    return async (frame, op = Op.hello) => {
      connection.send(frame);
      await this.clock.run(20);
      return frames.splice(0).map((one) => decodeBrokerFrame(one, () => op));
    };
  }

  #listen(id: number, accept: (connection: FrameConnection) => FrameHandlers): void {
    for (const { url, isPublic, isEncrypted } of portsOf(id))
      this.#net.listen(url, (connection) => {
        const tls = isPublic ? this.certificate : { holds: () => false };
        Object.assign(connection, {
          remoteAddress: isPublic ? CLIENT_ADDRESS : '127.0.0.1:9',
          tls: isEncrypted ? tls : undefined,
        });
        const handlers = accept(connection);
        handlers.onOpen?.(connection);
        return handlers;
      });
  }
}

function portsOf(id: number): { readonly url: string; readonly isPublic: boolean; readonly isEncrypted: boolean }[] {
  return ['ws', 'wss'].flatMap((scheme) => [
    { url: `${scheme}://b${id}:7460`, isPublic: false, isEncrypted: scheme === 'wss' },
    { url: `${scheme}://public${id}`, isPublic: true, isEncrypted: scheme === 'wss' },
  ]);
}

function silentDial(handlers: FrameHandlers): FrameConnection {
  return Object.assign(new FakeConnection(), { handlers });
}
