import { FORWARDED_REFUSAL, isForwarded } from '../../base/forwarded.ts';
import { hostOf } from '../../base/host-port.ts';
import type { Clock } from '../../io/clock.ts';
import type { GrpcCall } from '../../io/grpc.ts';
import type { Io } from '../../io/io.ts';
import type { PortTls } from '../../io/net.ts';
import { byteServer } from '../../io/node/byte-server.ts';
import { type GrpcServer, grpcServer } from '../../io/node/grpc-server.ts';
import { type AcceptedSocket, SocketPort } from '../../io/node/socket-port.ts';
import { containErrors } from '../../io/node/sockets.ts';
import { sleep } from '../../io/waits.ts';
import { originProof } from '../../protocol/access/origin-proof.ts';
import { InnerNet } from '../inner-net.ts';
import { GatewayCluster } from './cluster.ts';
import { GATEWAY_AGENT, type GatewayCounts } from './gateway-counts.ts';
import { Code } from './grpc/definition/rocketmq-v2_pb.ts';
import { Health } from './grpc/health.ts';
import { RocketMqService } from './grpc/service.ts';
import { clusterOfCall } from './grpc/signature.ts';
import { RefusedRequest } from './grpc/status.ts';
import { GatewayLogins, type LoginPorts, type SigningUsers } from './logins.ts';
import { ProducerGroups } from './producer-groups.ts';
import { RemotingService } from './remoting/service.ts';
import { Senders } from './senders.ts';

export type Protocol = 'grpc' | 'remoting';

export interface RemotingSettings {
  /** The group of this broker. */
  readonly brokerName: string;
  /** The setting remotingAddresses. */
  readonly addresses: string;
}

export interface GatewaySettings {
  readonly host: string;
  /** For gRPC. */
  readonly port: number;
  /** Missing: the gateway serves only gRPC. */
  readonly remoting?: RemotingSettings;
  /** Host for clients that do not say which address they use. */
  readonly advertisedHost: string;
  /** Brokers through which the gateway finds the cluster. */
  readonly endpoints: readonly string[];
  /** Other addresses of brokers, by the address that they advertise to their clients. */
  readonly innerAddresses?: Readonly<Record<string, string>>;
  /** Shown by the brokers as the id of this client. */
  readonly clientId: string;
  readonly maxBodyBytes: number;
  /** Of both protocols together. Further ones are closed at once. */
  readonly maxConnections: number;
  /** As the broker's setting clientAccess. Default: open. */
  readonly access?: LoginPorts['access'];
  /** Whether calls through a proxy for gRPC are refused. Remoting has no headers that would show a proxy. */
  readonly refusesForwarded?: boolean;
  /** SigningKey.originKey of the brokers. Needed only for logins. */
  readonly originKey?: string;
}

const NO_USERS: SigningUsers = {
  find: () => Promise.resolve({ passwords: [], reason: 'this gateway knows no users', isCertain: true }),
  failed: () => undefined,
};
const MAX_CALLS = 4_096;
/** Properties and other fields of a message, next to its body. */
const FIELDS_BYTES = 1024 * 1024;
/** Clients send a heartbeat at least every 30 s. */
const IDLE_MS = 120_000;
const LOOK_FOR_CLIENTS_MS = 100;

/**
 * Serves RocketMQ's own clients, with a port for each protocol. Both share the logins, and with them the connections to
 * the cluster.
 */
export class RocketMqGateway {
  readonly #settings: GatewaySettings;
  readonly #service: RocketMqService;
  readonly #remoting: RemotingService;
  readonly #senders = new Senders();
  readonly #producerGroups: ProducerGroups;
  readonly #health = new Health();
  readonly #logins: GatewayLogins;
  readonly #clock: Clock;
  readonly #grpc: GrpcServer;
  readonly #servers: Readonly<Record<Protocol, (socket: AcceptedSocket) => void>>;
  readonly #sockets = new Set<AcceptedSocket>();
  /** Null in a broker, whose own thread has the ports. */
  #grpcPort: SocketPort | null = null;
  #isStopping = false;

  /** @param onError called with errors that are bugs @param users default: no client can log in */
  constructor(
    settings: GatewaySettings,
    io: Io,
    onError: (error: unknown) => void,
    tls?: PortTls,
    users: SigningUsers = NO_USERS,
  ) {
    const {
      port,
      advertisedHost,
      endpoints,
      innerAddresses,
      clientId,
      maxBodyBytes,
      access = 'open',
      originKey = '',
    } = settings;

    const common = {
      clientId,
      maxBodyBytes,
      relay: 'never' as const,
      io: innerAddresses === undefined ? io : { ...io, net: new InnerNet(innerAddresses) },
    };
    const logins = new GatewayLogins({
      clock: io.clock,
      access,
      users,
      connect: (login) => {
        // A gateway that outlasts its own broker must find the cluster through another one.
        const known = this.#isStopping ? [...new Set([...endpoints, ...this.#replicas()])] : endpoints;
        const options = { ...common, endpoints: known };
        if (login === null) return new GatewayCluster(options, GATEWAY_AGENT);

        const { user, password, address } = login;
        const origin = (data: string) => ({ address, proof: originProof(originKey, address, data) });
        const withLogin = { ...options, credentials: { user, password } };
        return new GatewayCluster(withLogin, GATEWAY_AGENT, `${user} ${hostOf(address)}`, origin);
      },
    });

    const clusterOf = (call: GrpcCall): Promise<GatewayCluster> =>
      settings.refusesForwarded === true && isForwarded((name) => call.metadata(name))
        ? Promise.reject(new RefusedRequest(Code.FORBIDDEN, FORWARDED_REFUSAL))
        : clusterOfCall(logins, call);
    this.#producerGroups = new ProducerGroups(io.clock);
    const maxUnauthenticated = Math.ceil(settings.maxConnections / 2);
    const shared = { clock: io.clock, maxBodyBytes, senders: this.#senders, producerGroups: this.#producerGroups };
    this.#service = new RocketMqService({ ...shared, host: advertisedHost, port, clusterOf });
    this.#remoting = new RemotingService({
      ...shared,
      logins,
      brokerName: settings.remoting?.brokerName ?? '',
      addresses: settings.remoting?.addresses ?? '',
      maxUnauthenticated,
      onError,
      onRefused: (host, reason) => tls?.refused(host, reason),
    });

    const bounds = {
      maxUnauthenticated,
      maxCalls: MAX_CALLS,
      maxRequestBytes: maxBodyBytes + FIELDS_BYTES,
      idleMs: IDLE_MS,
    };
    const methods = new Map([...this.#service.methods, ...this.#health.methods]);
    this.#grpc = grpcServer(methods, bounds, onError, tls);
    this.#servers = {
      grpc: this.#grpc.accept,
      remoting: byteServer((stream) => this.#remoting.accept(stream), IDLE_MS, tls),
    };

    this.#settings = settings;
    this.#logins = logins;
    this.#clock = io.clock;
  }

  /** A gateway with its own port for gRPC. */
  static async listen(...given: ConstructorParameters<typeof RocketMqGateway>): Promise<RocketMqGateway> {
    const [{ host, port }, { clock }, onBlocked] = given;
    const gateway = new RocketMqGateway(...given);
    const accept = (socket: AcceptedSocket): void => gateway.accept('grpc', socket);
    gateway.#grpcPort = await SocketPort.open({ host, port, clock, isForOtherThread: false, accept, onBlocked });
    return gateway;
  }

  accept(protocol: Protocol, socket: AcceptedSocket): void {
    // A socket from another thread has lost its listeners.
    containErrors(socket);

    const isFull = this.#sockets.size >= this.#settings.maxConnections;
    const hasRoom = !isFull || this.#closeSilent();
    if (!hasRoom) {
      socket.destroy();
      return;
    }

    this.#sockets.add(socket);
    socket.once('close', () => this.#sockets.delete(socket));
    this.#servers[protocol](socket);
  }

  counts(): GatewayCounts {
    const { clients, calls } = this.#remoting.counts();
    return {
      clients: [...this.#service.clients.counts(), ...clients],
      calls: [...this.#service.calls.read(), ...calls],
    };
  }

  /** Sends the clients of these protocols to other brokers, and waits for their open calls. */
  async drain(protocols: readonly Protocol[] = ['grpc', 'remoting']): Promise<void> {
    this.#isStopping = true;
    if (protocols.includes('grpc')) this.#grpcPort?.close();

    const drained = protocols.map((protocol) => (protocol === 'grpc' ? this.#drainGrpc() : this.#remoting.drain()));
    await Promise.all(drained);
  }

  /**
   * Resolves when no classic client is connected, or when the whole broker group has stopped, so that they have nowhere
   * to go.
   */
  async untilUnneeded(): Promise<void> {
    while (this.#remoting.hasClients && this.#replicas().length > 0) await sleep(this.#clock, LOOK_FOR_CLIENTS_MS);
  }

  async close(): Promise<void> {
    this.#grpcPort?.close();
    const closed = [...this.#sockets].map(
      (socket) => new Promise((resolve) => socket.destroy().once('close', resolve)),
    );
    this.#grpc.close();
    await Promise.all(closed);

    await this.#remoting.close();
    await this.#senders.close();
    this.#service.close();
    this.#producerGroups.close();
    this.#logins.close();
  }

  /**
   * Closes the oldest connection that has sent nothing, so that these cannot keep clients out.
   * @returns false if there is none
   */
  #closeSilent(): boolean {
    for (const socket of this.#sockets) {
      if (socket.bytesRead !== 0) continue;

      socket.destroy();
      return this.#sockets.delete(socket);
    }
    return false;
  }

  #drainGrpc(): Promise<void> {
    const drained = this.#grpc.drain();
    this.#health.stopServing();
    this.#service.clients.sendElsewhere();
    return drained;
  }

  /** Addresses of running replicas of this broker's group. */
  #replicas(): string[] {
    for (const cluster of this.#logins.clusters) {
      const endpoints = cluster.connectedReplicas(this.#settings.remoting?.brokerName ?? '');
      if (endpoints.length > 0) return endpoints;
    }
    return [];
  }
}
