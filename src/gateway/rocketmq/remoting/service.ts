/**
 * RocketMQ's remoting protocol, which its classic clients speak. One port is their name server and their broker.
 *
 * `connection.ts` cuts the bytes of a client into frames. This file finds the login of each request and calls its
 * handler. The handlers belong to parts, one for each feature, which translate requests for the cluster's own client.
 * Requests without a handler are refused.
 */
import { hostOf } from '../../../base/host-port.ts';
import { Admission } from '../../../io/admission.ts';
import type { ByteStream } from '../../../io/byte-stream.ts';
import type { Clock } from '../../../io/clock.ts';
import { sleep } from '../../../io/waits.ts';
import { CallCounts } from '../call-counts.ts';
import type { GatewayCluster } from '../cluster.ts';
import type { GatewayCounts } from '../gateway-counts.ts';
import type { GatewayLogins } from '../logins.ts';
import type { ProducerGroups } from '../producer-groups.ts';
import type { Senders } from '../senders.ts';
import { BrokerAddresses } from './addresses.ts';
import { Clients } from './clients.ts';
import { isRefusal, RemotingError, RequestCode, type RequestName, ResponseCode, refusalOf } from './codes.ts';
import { type Answer, RemotingConnection } from './connection.ts';
import { Consuming } from './consuming.ts';
import { Fields } from './fields.ts';
import { type Frame, FrameFlag, MAX_HEADER_BYTES } from './frame.ts';
import { safeAnswer } from './misread-errors.ts';
import { ClusterCommands } from './mqadmin/cluster.ts';
import { GROUP_COMMANDS } from './mqadmin/groups.ts';
import { MessageCommands } from './mqadmin/messages.ts';
import { TOPIC_UPDATES } from './mqadmin/topic-updates.ts';
import { TOPIC_COMMANDS } from './mqadmin/topics.ts';
import { NameService } from './name-service.ts';
import type { Handler, RemotingPart, RemotingRequest } from './request.ts';
import { Sending } from './sending.ts';
import { REMOTING_LOGIN } from './signature.ts';
import { Transactions } from './transactions.ts';

export interface RemotingOptions {
  readonly clock: Clock;
  readonly logins: Pick<GatewayLogins, 'clusterOf'>;
  readonly senders: Senders;
  readonly producerGroups: ProducerGroups;
  /** The group of this broker. */
  readonly brokerName: string;
  /** The setting remotingAddresses. */
  readonly addresses: string;
  readonly maxBodyBytes: number;
  /** Connections on which no request was admitted yet. */
  readonly maxUnauthenticated: number;
  /** Called with errors that are bugs. */
  readonly onError: (error: unknown) => void;
  /** A client was disconnected. */
  readonly onRefused: (host: string, reason: string) => void;
}

/**
 * The limit of RocketMQ's clients. Up to it, a body that is too large gets an answer instead of a closed connection.
 */
const CLIENTS_FRAME_BYTES = 16 * 1024 * 1024;
/** A client that has reacted to all answers is silent for this time. */
const QUIET_MS = 25;
/** How long a stopping broker waits for such a pause. */
const AWAIT_QUIET_MS = 2_000;
/** The client for Java 5.3.2. Earlier ones do not handle GO_AWAY reliably. */
const GO_AWAY_VERSION = 477;
const RESPONSE_NAMES = new Map<number, string>(Object.entries(ResponseCode).map(([name, code]) => [code, name]));

export class RemotingService {
  readonly #options: RemotingOptions;
  readonly #parts: readonly RemotingPart[];
  readonly #clients: Clients;
  readonly #handlers = new Map<number, { readonly name: string; readonly handle: Handler }>();
  readonly #connections = new Set<RemotingConnection>();
  readonly #admission: Admission;
  readonly #calls: CallCounts;
  #state: 'serving' | 'draining' | 'refusing' = 'serving';

  constructor(options: RemotingOptions) {
    const addresses = new BrokerAddresses(options.addresses, options.brokerName);
    const transactions = new Transactions(options.producerGroups, addresses);
    const sending = new Sending({ senders: options.senders, addresses, transactions, parts: () => this.#parts });
    const mqadmin = [
      new ClusterCommands(addresses),
      TOPIC_COMMANDS,
      TOPIC_UPDATES,
      GROUP_COMMANDS,
      new MessageCommands(addresses),
    ];
    this.#parts = [
      new NameService(addresses),
      sending,
      transactions,
      new Consuming(options.clock, addresses),
      ...mqadmin,
    ];

    this.#options = options;
    this.#clients = new Clients(this.#parts);
    this.#admission = new Admission(options.maxUnauthenticated);
    this.#calls = new CallCounts(options.clock);

    for (const { handlers } of [this.#clients, ...this.#parts]) {
      for (const [name, handle] of Object.entries(handlers)) {
        this.#handlers.set(RequestCode[name as RequestName], { name, handle });
      }
    }
  }

  accept(stream: ByteStream): RemotingConnection {
    const { maxBodyBytes, logins, onRefused } = this.#options;
    let previous: Promise<unknown> = Promise.resolve();
    const connection: RemotingConnection = new RemotingConnection(stream, {
      maxFrameBytes: Math.max(CLIENTS_FRAME_BYTES, maxBodyBytes + MAX_HEADER_BYTES),
      unauthenticated: this.#admission.enter(() => stream.destroy()),
      serve: (frame) => {
        // Logins run one after the other, so that no send overtakes an earlier one whose user is being looked up.
        const logIn = (): Promise<GatewayCluster> => logins.clusterOf(connection, frame, REMOTING_LOGIN);
        const login = previous.then(logIn, (error) => (connection.isClosed ? Promise.reject(error) : logIn()));
        previous = login;
        return this.#answer(frame, connection, login);
      },
      onRefused: (reason) => onRefused(hostOf(stream.remoteAddress), reason),
    });

    this.#connections.add(connection);
    connection.whenClosed(() => this.#connections.delete(connection));
    return connection;
  }

  counts(): GatewayCounts {
    return { clients: this.#clients.counts(), calls: this.#calls.read() };
  }

  /** Health checks of load balancers do not count: they send no request. */
  get hasClients(): boolean {
    return [...this.#connections].some(({ isAdmitted }) => isAdmitted);
  }

  /**
   * Closes each connection in a pause between its requests. A request that crosses the close gets no answer, and a
   * producer that is refused uses up its attempts on the same connection. So only connections without a pause get
   * refusals, until their open requests are answered.
   */
  async drain(): Promise<void> {
    this.#state = 'draining';
    for (const part of this.#parts) part.drain?.();

    for (let waitedMs = 0; this.#connections.size > 0 && waitedMs < AWAIT_QUIET_MS; waitedMs += QUIET_MS) {
      for (const connection of this.#connections) connection.endIfQuiet();
      await sleep(this.#options.clock, QUIET_MS);
    }

    this.#state = 'refusing';
    const connections = [...this.#connections];
    for (const connection of connections) connection.end();
    const closed = connections.map((connection) => new Promise<void>((resolve) => connection.whenClosed(resolve)));
    await Promise.all(closed);
  }

  async close(): Promise<void> {
    await Promise.all(this.#parts.map(async (part) => part.close?.()));
  }

  async #answer(frame: Frame, connection: RemotingConnection, login: Promise<GatewayCluster>): Promise<Answer | null> {
    const startedMs = this.#calls.nowMs();
    const handler = this.#handlers.get(frame.code);

    let answer: Answer;
    try {
      const cluster = await login;
      connection.admit();
      if (handler === undefined) throw notServed(frame.code);
      this.#checkStillServed(frame);

      answer = await handler.handle(this.#requestOf(frame, connection, cluster));
      // The consumer would pull again at once, and that pull could cross the close.
      if (answer.code === ResponseCode.PULL_NOT_FOUND) this.#checkStillServed(frame);
    } catch (error) {
      if (!isRefusal(error)) this.#options.onError(error);
      answer = refusalOf(error);
    }

    const outcome = RESPONSE_NAMES.get(answer.code ?? ResponseCode.SUCCESS) ?? 'OTHER';
    this.#calls.count(handler?.name ?? 'other', outcome, startedMs);
    return safeAnswer(frame, answer);
  }

  /** @throws RemotingError if the broker is stopping, and the client should make this request elsewhere */
  #checkStillServed({ code, flag, language, version }: Frame): void {
    // A one-way request would be lost.
    const isOneWay = (flag & FrameFlag.oneWay) !== 0;
    if (this.#state === 'serving' || isOneWay) return;

    const handlesGoAway = language === 'JAVA' && version >= GO_AWAY_VERSION;
    if (handlesGoAway) throw new RemotingError(ResponseCode.GO_AWAY, 'this broker is stopping');

    // Consumers pause only after a refusal.
    const isPull = code === RequestCode.pullMessage || code === RequestCode.litePullMessage;
    if (this.#state === 'refusing' || isPull)
      throw new RemotingError(ResponseCode.SERVICE_NOT_AVAILABLE, 'this broker is stopping');
  }

  #requestOf(
    { code, language, version, flag, remark, fields, body }: Frame,
    connection: RemotingConnection,
    cluster: GatewayCluster,
  ): RemotingRequest {
    const hasShortNames = code === RequestCode.sendMessageV2 || code === RequestCode.sendBatchMessage;
    const brokerName =
      (hasShortNames && fields['n']) || fields['bname'] || fields['brokerName'] || this.#options.brokerName;
    const isOneWay = (flag & FrameFlag.oneWay) !== 0;
    return { connection, cluster, brokerName, language, version, isOneWay, remark, fields: new Fields(fields), body };
  }
}

function notServed(code: number): RemotingError {
  return new RemotingError(
    ResponseCode.REQUEST_CODE_NOT_SUPPORTED,
    `request type ${code} not supported: LedgerMQ serves producers, consumers that pull, and the common commands of mqadmin; for administration, use the command ledgermq`,
  );
}
