import { type DescEnum, equals } from '@bufbuild/protobuf';
import type { Clock, Timer } from '../../../io/clock.ts';
import { type GrpcCall, GrpcError, GrpcStatus } from '../../../io/grpc.ts';
import type { GroupSettings } from '../../../protocol/operations/group-controls.ts';
import type { GatewayCluster } from '../cluster.ts';
import type { ClientCount } from '../gateway-counts.ts';
import { nameOf } from '../names.ts';
import type { ClientCall, Command, RocketMqClient } from './client-call.ts';
import { complete, dropsSettings, policyInOrder } from './client-settings.ts';
import {
  ClientType,
  ClientTypeSchema,
  Code,
  LanguageSchema,
  RetryPolicySchema,
  type Settings,
  type TelemetryCommand,
} from './definition/rocketmq-v2_pb.ts';
import type { Request, Response } from './methods.ts';
import { Outbox } from './outbox.ts';
import { reportConsumer } from './push-consumers.ts';
import { OK, statusOf } from './status.ts';

/** A client without a stream is forgotten after this time without a call. It may still use other gateways. */
const SILENCE_MS = 120_000;
const LOOK_MS = 30_000;
/** Time in which a client has read the answer with a route. */
const ROUTED_MS = 100;
/**
 * After these times, a client that may have dropped its settings gets them again: it may get its routes from other
 * gateways.
 */
const RESENDS_MS = [250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000];
/** Further clients are refused: each one has a stream and settings in memory. */
const MAX_CLIENTS = 20_000;

class KnownClient implements RocketMqClient {
  readonly clientId: string;
  /** See GatewayCluster.owner. */
  readonly owner: string;
  settings: Settings | null = null;
  heardMs: number;
  /** The login with which it opened its stream. */
  cluster: GatewayCluster | null = null;
  /** It was asked to send its settings again. */
  isAsked = false;
  readonly #gone = new AbortController();
  #stream: Outbox<Response<'telemetry'>> | null = null;

  constructor(clientId: string, owner: string, nowMs: number) {
    this.clientId = clientId;
    this.owner = owner;
    this.heardMs = nowMs;
  }

  get gone(): AbortSignal {
    return this.#gone.signal;
  }

  get isConnected(): boolean {
    return this.#stream !== null;
  }

  command(command: Command): boolean {
    this.#stream?.push({ status: OK, command });
    return this.#stream !== null;
  }

  /** A client has one stream. After a reconnect, the new one may arrive before the old one has ended. */
  opened(stream: Outbox<Response<'telemetry'>>): void {
    this.#stream?.end();
    this.#stream = stream;
  }

  ended(stream: Outbox<Response<'telemetry'>>): void {
    if (this.#stream === stream) this.#stream = null;
  }

  /** Sends the settings again if those of the group have changed how a consumer of fifo topics retries. */
  follow(group: GroupSettings | null): void {
    const { settings } = this;
    if (group === null || settings?.backoffPolicy === undefined || !isFifo(settings)) return;
    const policy = policyInOrder(group, settings.userAgent);
    if (equals(RetryPolicySchema, policy, settings.backoffPolicy)) return;
    settings.backoffPolicy = policy;
    this.command({ case: 'settings', value: settings });
  }

  /** Asks the client to connect again. */
  sendElsewhere(): void {
    this.command({ case: 'reconnectEndpointsCommand', value: { nonce: this.clientId } });
    this.#stream?.end();
  }

  /** The client ends its stream itself. Some clients connect again, for ever, if the server ends it first. */
  leave(): void {
    this.#gone.abort();
  }
}

export interface ClientEvents {
  /** The client publishes to these topics: it can answer for its transactions there. */
  readonly onPublisher: (call: ClientCall, topics: readonly string[]) => void;
}

/** The clients that use this gateway, and their telemetry streams. */
export class Clients {
  readonly #clock: Clock;
  readonly #events: ClientEvents;
  /** By owner and id: clients choose their ids, and must not get what belongs to other users. */
  readonly #clients = new Map<string, KnownClient>();
  #timer: Timer;

  constructor(clock: Clock, events: ClientEvents) {
    this.#clock = clock;
    this.#events = events;
    this.#timer = this.#arm();
  }

  counts(): ClientCount[] {
    const counts = new Map<string, ClientCount>();
    for (const { settings, gone } of this.#clients.values()) {
      if (gone.aborted) continue;
      const kind = nameIn(ClientTypeSchema, settings?.clientType);
      const language = nameIn(LanguageSchema, settings?.userAgent?.language);
      const key = `${kind} ${language}`;
      counts.set(key, { kind, language, count: (counts.get(key)?.count ?? 0) + 1 });
    }
    return [...counts.values()];
  }

  /** The client that makes a call. @throws GrpcError if it does not say who it is */
  of(call: GrpcCall, { owner }: GatewayCluster): RocketMqClient {
    const clientId = call.metadata('x-mq-client-id') ?? '';
    if (clientId === '')
      throw new GrpcError(GrpcStatus.invalidArgument, 'the field x-mq-client-id of the metadata is missing');
    const nowMs = this.#clock.monotonicMs();
    const key = keyOf({ clientId, owner });
    let client = this.#clients.get(key);
    if (client === undefined) {
      if (this.#clients.size >= MAX_CLIENTS)
        throw new GrpcError(
          GrpcStatus.resourceExhausted,
          `this broker already has ${MAX_CLIENTS} clients: use another one`,
        );
      client = new KnownClient(clientId, owner, nowMs);
      this.#clients.set(key, client);
    }
    client.heardMs = nowMs;
    return client;
  }

  /** The connected clients of this owner that publish to the topic. */
  publishersOf(topic: string, { owner }: GatewayCluster): RocketMqClient[] {
    return [...this.#clients.values()].filter(
      (client) => client.owner === owner && client.isConnected && topicsOf(client.settings).includes(topic),
    );
  }

  async *telemetry(
    requests: AsyncIterable<Request<'telemetry'>>,
    call: ClientCall,
  ): AsyncGenerator<Response<'telemetry'>> {
    const client = call.client as KnownClient;
    const stream = new Outbox<Response<'telemetry'>>();
    client.opened(stream);
    client.cluster = call.cluster;
    const read = async (): Promise<void> => {
      for await (const { command } of requests) await this.#received(client, command, call);
    };
    // A broken connection ends the stream like an orderly end.
    read()
      .catch(() => undefined)
      .finally(() => stream.end());
    try {
      yield* stream;
    } finally {
      client.ended(stream);
      const group = groupOf(client.settings);
      if (group !== '' && call.signal.aborted) reportConsumer(call, group, true);
    }
  }

  /** A client got the route of a topic. Sends its settings again if it may have dropped them. */
  routed(call: ClientCall): void {
    if (dropsSettings(call)) this.#resend(call.client, ROUTED_MS);
  }

  async heartbeat({ group }: Request<'heartbeat'>, call: ClientCall): Promise<Response<'heartbeat'>> {
    const client = call.client as KnownClient;
    if (group !== undefined && group.name !== '') reportConsumer(call, nameOf(group), false);
    // The connection to the cluster may be a new one, for example after a change of the password.
    if (client.settings !== null) this.#publishes(client.settings, call);
    if (client.settings !== null || client.isAsked) return { status: OK };
    // The client then sends its settings again. They are lost when this broker restarts. It is asked only once, since
    // its stream may end at another gateway.
    client.isAsked = true;
    return {
      status: { code: Code.UNRECOGNIZED_CLIENT_TYPE, message: 'this broker does not know the settings of the client' },
    };
  }

  async notifyClientTermination(
    _request: Request<'notifyClientTermination'>,
    { client }: ClientCall,
  ): Promise<Response<'notifyClientTermination'>> {
    // Its last calls may come later, and must not make it look alive.
    (client as KnownClient).leave();
    return { status: OK };
  }

  /** Asks all clients to connect again, which brings them to another broker when this one accepts no connections. */
  sendElsewhere(): void {
    for (const client of this.#clients.values()) client.sendElsewhere();
  }

  close(): void {
    this.#clock.clearTimer(this.#timer);
    for (const client of this.#clients.values()) client.leave();
    this.#clients.clear();
  }

  /** Clients wait for this answer before they start, so there is always one. */
  async #received(client: KnownClient, command: TelemetryCommand['command'], call: ClientCall): Promise<void> {
    if (command.case !== 'settings') return;
    try {
      const settings = command.value;
      await complete(settings, call);
      if (client.settings === null && dropsSettings(call))
        for (const afterMs of RESENDS_MS) this.#resend(client, afterMs);
      client.settings = settings;
      client.command({ case: 'settings', value: settings });
      this.#publishes(settings, call);
    } catch (error) {
      throw new GrpcError(GrpcStatus.unavailable, statusOf(error).message ?? '');
    }
  }

  #publishes(settings: Settings, call: ClientCall): void {
    const topics = topicsOf(settings);
    if (topics.length > 0) this.#events.onPublisher(call, topics);
  }

  #resend(client: RocketMqClient, afterMs: number): void {
    this.#clock.setTimer(afterMs, () => {
      if (client.settings !== null && !client.gone.aborted)
        client.command({ case: 'settings', value: client.settings });
    });
  }

  #arm(): Timer {
    return this.#clock.setTimer(LOOK_MS, () => {
      const nowMs = this.#clock.monotonicMs();
      for (const [key, { cluster, isConnected, gone, heardMs }] of this.#clients) {
        // Checks of transactions need the stream and its login, even if all calls of the client go to other gateways.
        if (cluster !== null && isConnected && !gone.aborted) cluster.neededMs = nowMs;
        else if (nowMs - heardMs > (gone.aborted ? LOOK_MS : SILENCE_MS)) this.#clients.delete(key);
      }
      this.#followGroups();
      this.#timer = this.#arm();
    });
  }

  /** Asks once for each owner and group. After an error, the next look follows. */
  #followGroups(): void {
    const asked = new Map<string, Promise<GroupSettings | null>>();
    for (const client of this.#clients.values()) {
      const { cluster, settings } = client;
      if (cluster === null || !client.isConnected || !isFifo(settings) || groupOf(settings) === '') continue;
      const key = `${client.owner} ${groupOf(settings)}`;
      const answer = asked.getOrInsertComputed(key, () => cluster.groupSettings(groupOf(settings)).catch(() => null));
      void answer.then((group) => client.follow(group));
    }
  }
}

const keyOf = ({ clientId, owner }: Pick<KnownClient, 'clientId' | 'owner'>): string => `${owner} ${clientId}`;

/** 0 is the value of a client that does not say it. */
function nameIn({ value }: DescEnum, number = 0): string {
  return number === 0 ? 'unknown' : (value[number]?.name.toLowerCase() ?? 'other');
}

/** Empty unless the client is a consumer whose messages may be renewed. */
function groupOf(settings: Settings | null): string {
  return settings?.pubSub.case === 'subscription' && settings.clientType !== ClientType.SIMPLE_CONSUMER
    ? nameOf(settings.pubSub.value.group)
    : '';
}

function isFifo(settings: Settings | null): boolean {
  return settings?.pubSub.case === 'subscription' && settings.pubSub.value.fifo === true;
}

function topicsOf(settings: Settings | null): string[] {
  return settings?.pubSub.case === 'publishing' ? settings.pubSub.value.topics.map(nameOf) : [];
}
