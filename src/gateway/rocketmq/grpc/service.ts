import type { Clock } from '../../../io/clock.ts';
import type { GrpcCall, GrpcMethod } from '../../../io/grpc.ts';
import { CallCounts } from '../call-counts.ts';
import type { GatewayCluster } from '../cluster.ts';
import type { ProducerGroups } from '../producer-groups.ts';
import type { Senders } from '../senders.ts';
import type { ClientCall, RocketMqClient } from './client-call.ts';
import { Clients } from './clients.ts';
import { grpcMethods } from './methods.ts';
import { Receiving } from './receiving.ts';
import { Routes } from './routes.ts';
import { Sending } from './sending.ts';
import { Transactions } from './transactions.ts';

export interface ServiceOptions {
  readonly clock: Clock;
  /** Address for clients that do not say which one they use. */
  readonly host: string;
  readonly port: number;
  readonly maxBodyBytes: number;
  readonly senders: Senders;
  readonly producerGroups: ProducerGroups;
  /** The cluster, with the login of the client that makes this call. @throws RefusedRequest */
  readonly clusterOf: (call: GrpcCall) => Promise<GatewayCluster>;
}

/** RocketMQ's gRPC service. */
export class RocketMqService {
  /** For grpcServer(). */
  readonly methods: ReadonlyMap<string, GrpcMethod>;
  readonly clients: Clients;
  readonly calls: CallCounts;
  readonly #receiving: Receiving;

  constructor({ clock, host, port, maxBodyBytes, senders, producerGroups, clusterOf }: ServiceOptions) {
    const transactions: Transactions = new Transactions(producerGroups, (topic, cluster) =>
      clients.publishersOf(topic, cluster),
    );
    const clients = new Clients(clock, { onPublisher: (call, topics) => transactions.published(call, topics) });
    const sending = new Sending(senders, maxBodyBytes);
    const receiving = new Receiving(clock);
    const routes = new Routes(host, port);

    this.clients = clients;
    this.calls = new CallCounts(clock);
    this.#receiving = receiving;

    this.methods = grpcMethods<ClientCall>(
      {
        queryRoute: (request, call) => routes.queryRoute(request, call).finally(() => clients.routed(call)),
        queryAssignment: (request, call) => routes.queryAssignment(request, call),
        telemetry: (requests, call) => clients.telemetry(requests, call),
        heartbeat: (request, call) => clients.heartbeat(request, call),
        notifyClientTermination: (request, call) => clients.notifyClientTermination(request, call),
        sendMessage: (request, call) => sending.sendMessage(request, call),
        recallMessage: (request, call) => sending.recallMessage(request, call),
        endTransaction: (request, call) => transactions.endTransaction(request, call),
        receiveMessage: (request, call) => receiving.receiveMessage(request, call),
        ackMessage: (request, call) => receiving.ackMessage(request, call),
        changeInvisibleDuration: (request, call) => receiving.changeInvisibleDuration(request, call),
        forwardMessageToDeadLetterQueue: (request, call) => receiving.forwardMessageToDeadLetterQueue(request, call),
      },
      async (call) => {
        const cluster = await clusterOf(call);
        call.admit?.();
        return new Entered(call, clients.of(call, cluster), cluster);
      },
      this.calls,
    );
  }

  close(): void {
    this.#receiving.close();
    this.clients.close();
  }
}

/** A call of a known client. */
class Entered implements ClientCall {
  readonly #call: GrpcCall;
  readonly client: RocketMqClient;
  readonly cluster: GatewayCluster;

  constructor(call: GrpcCall, client: RocketMqClient, cluster: GatewayCluster) {
    this.#call = call;
    this.client = client;
    this.cluster = cluster;
  }

  get remoteAddress(): string {
    return this.#call.remoteAddress;
  }
  get isEncrypted(): boolean {
    return this.#call.isEncrypted;
  }
  get timeoutMs(): number {
    return this.#call.timeoutMs;
  }
  get signal(): AbortSignal {
    return this.#call.signal;
  }
  received(): Promise<boolean> {
    return this.#call.received();
  }
  metadata(name: string): string | undefined {
    return this.#call.metadata(name);
  }
}
