import type { AccessOptions, Logins } from '../../broker/admin/access/logins.ts';
import { remotingAddressOf } from '../../config/remoting-addresses.ts';
import { remotingPortOf, rocketmqPortOf } from '../../config/rocketmq-port.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Protocol } from '../../gateway/rocketmq/gateway.ts';
import type { GatewayCounts } from '../../gateway/rocketmq/gateway-counts.ts';
import { GatewayThread, type GatewayThreadOptions } from '../../gateway/rocketmq/thread.ts';
import type { Timer } from '../../io/clock.ts';
import type { Io } from '../../io/io.ts';
import { programFile } from '../../io/node/programs.ts';
import { type AcceptedSocket, SocketPort } from '../../io/node/socket-port.ts';
import { untilBeat } from '../../io/waits.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { descriptorShares } from '../descriptors.ts';
import type { BrokerTls } from '../security/broker-tls.ts';
import { ownCluster } from './own-cluster.ts';

const WORKER = programFile('rocketMq');

export interface RocketMqPorts {
  readonly tls: BrokerTls;
  readonly access: Pick<AccessOptions, 'signingKey'>;
  /** See ServerOptions. */
  readonly refusesForwarded?: boolean;
  /** Null until the broker group is formed. */
  readonly logins: () => Logins | null;
  /** Whether the gateway of any broker is connected to this one. */
  readonly hasGateways: () => boolean;
}

type PortIo = Pick<Io, 'clock' | 'descriptorLimit'>;

const LOOK_FOR_GATEWAYS_MS = 2_000;
/** A gateway that cannot start is tried again after this time, or when a client comes. */
const START_AGAIN_MS = 60_000;
const PORT_REMEDY =
  'free it, choose another client port P with the setting port (RocketMQ clients use P+3 and P+4), or set rocketmqClients to off';
const TRUST_REMEDY =
  "RocketMQ's clients of this broker time out while that one leads: set caFile here to the CA of the brokers, and give that broker clientTls and a valid certificate for this address";

/**
 * The ports for RocketMQ's own clients: P + 3 for remoting, P + 4 for gRPC. Their gateway needs tens of MB of memory,
 * so it starts with the first client that any broker has. Clients may move to this broker at any time, for example when
 * theirs restarts, and give up after a few seconds.
 *
 * The ports never change their owner, which would refuse clients for a moment. This thread accepts each connection and
 * moves it to the gateway's thread.
 */
export class RocketMqPort {
  readonly #event: ReportEvent;
  readonly #options: GatewayThreadOptions;
  readonly #config: BrokerConfig;
  readonly #hasGateways: () => boolean;
  readonly #ports = new Map<Protocol, SocketPort>();
  /** It may still be loading. */
  #thread: GatewayThread | null = null;
  #startedMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;
  #lingers = false;

  private constructor(
    config: BrokerConfig,
    { tls, access, refusesForwarded = false, logins, hasGateways }: RocketMqPorts,
    { clock, descriptorLimit }: PortIo,
    event: ReportEvent,
  ) {
    const { host, advertisedHost, brokerName, replicaId, clientTls, clientAccess, maxMessageBytes, maxConnections } =
      config;

    this.#event = event;
    this.#config = config;
    this.#hasGateways = hasGateways;

    this.#options = {
      program: WORKER,
      settings: {
        host,
        port: rocketmqPortOf(config),
        remoting: { brokerName, addresses: config.remotingAddresses },
        advertisedHost,
        ...ownCluster(config),
        clientId: `rocketmq-gateway-${brokerName}-${replicaId}`,
        maxBodyBytes: maxMessageBytes,
        maxConnections: descriptorShares(descriptorLimit, maxConnections).rocketmqConnections,
        access: clientAccess,
        refusesForwarded,
        originKey: access.signingKey?.originKey ?? '',
        tls: clientTls === 'required' ? 'required' : 'optional',
      },
      keys: tls.anyKeys(),
      clock,
      users: {
        find: (name) =>
          logins()?.signingPasswords(name) ?? {
            passwords: [],
            reason: 'the broker has no users yet',
            isCertain: false,
          },
        failed: (...login) => logins()?.refused(...login),
      },
      events: {
        onFailed: (error) => event('rocketmq gateway failed', { error }),
        onRefused: (address, reason) => event('connection refused', { port: 'rocketmq', address, reason }),
        onUnverified: (endpoint, reason) =>
          event('rocketmq gateway cannot verify a broker', { endpoint, reason, remedy: TRUST_REMEDY }),
        onEnded: (error) => event('rocketmq gateway ended', { error }),
      },
    };
  }

  /** @returns null if the ports are switched off */
  static of(config: BrokerConfig, ports: RocketMqPorts, io: PortIo, event: ReportEvent): RocketMqPort | null {
    return config.rocketmqClients === 'off' ? null : new RocketMqPort(config, ports, io, event);
  }

  /** A port that cannot be opened does not keep the broker from its own work. */
  async open(): Promise<void> {
    await this.#open('grpc', rocketmqPortOf(this.#config));
    await this.#open('remoting', remotingPortOf(this.#config));
    this.#watch();
  }

  /** @returns null while no gateway runs */
  async counts(): Promise<GatewayCounts | null> {
    return (await this.#thread?.counts().catch(() => null)) ?? null;
  }

  /**
   * Whether drain() has left the classic clients to close(), which must then be called after the replica has stopped.
   */
  get lingers(): boolean {
    return this.#lingers;
  }

  /**
   * Sends the clients to other brokers, and waits until their open calls have ended. Classic clients know only one
   * address of the group, and ask for another every 30 s. If that is the address of this replica, they stay: the
   * gateway serves them through the other replicas.
   * @param othersServe whether the broker group works without this replica
   */
  async drain(othersServe: boolean): Promise<void> {
    const { remotingAddresses, brokerName } = this.#config;
    this.#stopWatching();

    this.#lingers =
      othersServe &&
      this.#thread !== null &&
      remotingAddressOf(remotingAddresses, brokerName, brokerName) === undefined;

    const grpcDrained = this.#drain('grpc');
    const remotingDrained = this.#lingers ? undefined : this.#drain('remoting');
    await Promise.all([grpcDrained, remotingDrained]);
  }

  async close(): Promise<void> {
    this.#stopWatching();

    if (this.#lingers) {
      const { remotingLingerMs } = this.#config;
      this.#event('rocketmq gateway lingers', {
        remotingLingerMs,
        reason: 'any classic clients here need a route to another replica',
      });
      await this.#thread?.linger(remotingLingerMs);
      await this.#drain('remoting');
    }

    for (const port of this.#ports.values()) port.close();
    await this.#thread?.close();
  }

  async #drain(protocol: Protocol): Promise<void> {
    this.#ports.get(protocol)?.close();
    await this.#thread?.drain(protocol, this.#config.drainTimeoutMs);
  }

  #stopWatching(): void {
    if (this.#timer !== null) this.#options.clock.clearTimer(this.#timer);
    this.#timer = null;
  }

  async #open(protocol: Protocol, port: number): Promise<void> {
    const blocked = (reason: string): void =>
      this.#event('rocketmq port closed', { port, reason, remedy: PORT_REMEDY });
    const neighbour = replicaWithPort(this.#config, port);
    if (neighbour !== null) return blocked(`replica ${neighbour} on the same host needs it`);

    const opened = await SocketPort.open({
      host: this.#config.host,
      port,
      clock: this.#options.clock,
      isForOtherThread: true,
      accept: (socket) => this.#accept(protocol, port, socket),
      onBlocked: ({ message }) => blocked(message),
    });
    this.#ports.set(protocol, opened);
  }

  #accept(protocol: Protocol, port: number, socket: AcceptedSocket): void {
    this.#start(port);
    if (this.#thread === null) socket.destroy();
    else this.#thread.accept(protocol, socket);
  }

  #watch(): void {
    const { clock } = this.#options;
    this.#timer = clock.setTimer(untilBeat(clock, LOOK_FOR_GATEWAYS_MS), () => {
      const mayStart = clock.monotonicMs() - this.#startedMs >= START_AGAIN_MS;
      if (mayStart && this.#hasGateways()) this.#start();
      this.#watch();
    });
  }

  /** Does nothing if the gateway runs. @param port of its first client, for the log */
  #start(port: number = this.#options.settings.port): void {
    if (this.#thread !== null) return;

    this.#startedMs = this.#options.clock.monotonicMs();
    try {
      this.#thread = new GatewayThread(this.#options);
    } catch (error) {
      this.#options.events.onEnded(String(error));
      return;
    }

    void this.#thread.loaded.then((isLoaded) => {
      if (isLoaded) this.#event('rocketmq gateway started', { port });
    });
    void this.#thread.ended.then(() => {
      this.#thread = null;
    });
  }
}

/** A replica of the group that has this port among its own ones, on the same host: ports may lie close together. */
function replicaWithPort({ replicas, replicaId }: BrokerConfig, port: number): number | null {
  const own = replicas.find((replica) => replica.replicaId === replicaId);
  const found = replicas.find(
    (each) => each !== own && each.host === own?.host && each.port <= port && port <= each.port + 2,
  );
  return found?.replicaId ?? null;
}
