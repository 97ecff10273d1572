import type { GatewayCluster } from '../cluster.ts';
import type { RequestName } from './codes.ts';
import type { Answer, RemotingConnection } from './connection.ts';
import type { Fields } from './fields.ts';

/** Time for the work on a request, unless it is a long poll. Clients give up after 3 s. */
export const REQUEST_TIMEOUT_MS = 2_500;

/** A request of a client that may use this broker. */
export interface RemotingRequest {
  readonly connection: RemotingConnection;
  /** The cluster, with the login of this request. The requests of one connection may have different logins. */
  readonly cluster: GatewayCluster;
  /** The broker group that the client means: the one that the request names, or else that of this broker. */
  readonly brokerName: string;
  readonly language: string;
  readonly version: number;
  readonly isOneWay: boolean;
  readonly remark: string;
  readonly fields: Fields;
  /** A view of the received bytes. */
  readonly body: Buffer;
}

/**
 * Handlers are called in the order of a connection's requests. A RemotingError or LedgerError that they throw becomes
 * the answer.
 */
export type Handler = (request: RemotingRequest) => Answer | Promise<Answer>;
export type Handlers = Readonly<Partial<Record<RequestName, Handler>>>;

/** What a client says about itself, every 30 s, to each broker group whose queues it uses. */
export interface Heartbeat {
  readonly clientId: string;
  readonly producerGroups: readonly string[];
  /** One for each consumer group: groupName, consumeType, messageModel, consumeFromWhere, subscriptionDataSet. */
  readonly consumers: readonly Fields[];
}

/** A producer or consumer has shut down. The other name is empty. */
export interface Farewell {
  readonly clientId: string;
  readonly producerGroup: string;
  readonly consumerGroup: string;
}

/** A request to store a message, or a batch of them. */
export interface Send {
  readonly producerGroup: string;
  readonly topic: string;
  /** Negative: any queue. */
  readonly queueId: number;
  readonly sysFlag: number;
  readonly bornTimeMs: number;
  readonly flag: number;
  readonly properties: ReadonlyMap<string, string>;
  readonly reconsumeTimes: number;
  readonly maxReconsumeTimes: number | undefined;
  readonly isBatch: boolean;
  /** May be compressed. */
  readonly body: Buffer;
}

/** One feature of the service, such as sending. */
export interface RemotingPart {
  readonly handlers: Handlers;
  /** The answer waits for it. An error becomes the answer. */
  heartbeat?(heartbeat: Heartbeat, request: RemotingRequest): void | Promise<void>;
  /** As heartbeat(). A client that dies sends nothing: see RemotingConnection.whenClosed(). */
  unregister?(farewell: Farewell, request: RemotingRequest): void | Promise<void>;
  /**
   * A consumer gives a message back by sending it to the topic of its group's retries. The answer needs msgId, queueId
   * and queueOffset.
   */
  sendToRetryTopic?(send: Send, request: RemotingRequest): Promise<Answer>;
  /** The broker stops. A connection is closed when it has no open request, so long polls must end now. */
  drain?(): void;
  close?(): void | Promise<void>;
}
