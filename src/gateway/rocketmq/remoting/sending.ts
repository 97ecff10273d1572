import type { MessageQueue } from '../../../client/messages/message-queue.ts';
import type { SendResult } from '../../../client/types.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { checkSendTopicName, isDlqTopic, isRetryTopic } from '../../../protocol/names.ts';
import type { TopicRoute } from '../../../protocol/operations/routes.ts';
import { Property } from '../../../protocol/properties.ts';
import type { GatewayCluster } from '../cluster.ts';
import type { Senders } from '../senders.ts';
import type { BrokerAddresses } from './addresses.ts';
import { commitLogOffsetOf, offsetMessageId, topicNumberOf, unqueuedOffsetOf } from './commit-log-offset.ts';
import type { Answer, RemotingConnection } from './connection.ts';
import { TRACE_TOPIC } from './name-service.ts';
import {
  halfGroupOf,
  illegal,
  LONG_NAMES,
  outgoing,
  plainBodyOf,
  SHORT_NAMES,
  sendOf,
  splitBatch,
} from './outgoing.ts';
import { type Handlers, REQUEST_TIMEOUT_MS, type RemotingPart, type RemotingRequest, type Send } from './request.ts';
import type { Transactions } from './transactions.ts';

export interface SendingOptions {
  readonly senders: Senders;
  readonly addresses: BrokerAddresses;
  readonly transactions: Transactions;
  /** One of them handles sends to topics of retries. */
  readonly parts: () => readonly RemotingPart[];
}

/** Longer than an election. A producer has 3 s for all its attempts, and gets the rest for another broker group. */
const LEADER_WAIT_MS = 2_000;

/** The messages are with a producer, which keeps their order. */
interface Submitted {
  readonly answer: Promise<Answer>;
}

/**
 * Stores the messages of producers, in the queue that they chose. A repeated send is stored again, as in RocketMQ: it
 * cannot be told from an application that sends one Message object twice, which also keeps its unique key.
 */
export class Sending implements RemotingPart {
  readonly handlers: Handlers = {
    sendMessage: (request) => this.#send(sendOf(request, LONG_NAMES), request),
    sendMessageV2: (request) => this.#send(sendOf(request, SHORT_NAMES), request),
    sendBatchMessage: (request) => this.#send({ ...sendOf(request, SHORT_NAMES), isBatch: true }, request),
  };
  readonly #options: SendingOptions;
  /**
   * The last send of each connection. The next one waits until it is submitted, so that it cannot overtake a body that
   * is being expanded.
   */
  readonly #last = new WeakMap<RemotingConnection, Promise<Submitted>>();

  constructor(options: SendingOptions) {
    this.#options = options;
  }

  async #send(send: Send, request: RemotingRequest): Promise<Answer> {
    if (isRetryTopic(send.topic)) return this.#sendToRetryTopic(send, request);
    checkSupported(send);
    const { connection, cluster } = request;
    const waitUntilMs = cluster.core.io.clock.monotonicMs() + LEADER_WAIT_MS;
    const submit = (): Promise<Submitted> => this.#submit(send, request, waitUntilMs);
    const submitted = this.#last.get(connection)?.then(submit, submit) ?? submit();
    this.#last.set(connection, submitted);
    return (await submitted).answer;
  }

  #sendToRetryTopic(send: Send, request: RemotingRequest): Promise<Answer> {
    const part = this.#options.parts().find(({ sendToRetryTopic }) => sendToRetryTopic !== undefined);
    if (part?.sendToRetryTopic === undefined)
      throw illegal(`${send.topic} takes only messages that a consumer of its group has received`);
    return part.sendToRetryTopic(send, request);
  }

  async #submit(send: Send, request: RemotingRequest, waitUntilMs: number): Promise<Submitted> {
    const { cluster, brokerName, isOneWay } = request;
    const { router } = cluster.core;
    const { topic } = send;
    if (router.topic(topic) === undefined) checkSendTopicName(topic);
    const { route } = router.topic(topic) ?? (await router.findToSend(topic, REQUEST_TIMEOUT_MS));
    const queue = queueOf(route, send, request);
    // A one-way send has no second attempt, so it waits in the producer instead.
    if (!isOneWay && !isLed(cluster, brokerName)) await untilLed(cluster, brokerName, waitUntilMs);
    const topicNumber = isOneWay ? 0 : await topicNumberOf(cluster, brokerName, topic);
    const content = { ...send, body: await plainBodyOf(send, cluster.maxBodyBytes) };
    const contents = send.isBatch ? splitBatch(content.body) : [content];
    const messages = contents.map((each) => ({ ...outgoing(send, each, route, queue, request), isOneWay }));
    const [first] = messages;
    const { senders } = this.#options;
    if (!send.isBatch && first !== undefined)
      return {
        answer: senders.send(cluster, first).then((result) => this.#answer([result], send, topicNumber, request)),
      };
    if (messages.some(({ isHalf }) => isHalf))
      throw illegal('a batch cannot have transactional messages: send them one by one');
    return {
      answer: senders
        .sendBatch(cluster, topic, messages)
        .then((results) => this.#answer(results, send, topicNumber, request)),
    };
  }

  /** @param topicNumber in the broker group that the client chose */
  #answer(results: readonly SendResult[], send: Send, topicNumber: number, request: RemotingRequest): Answer {
    const { addresses, transactions } = this.#options;
    const { brokerName, queueId, offset, msgId } = results[0] as SendResult;
    const halfGroup = send.isBatch ? null : halfGroupOf(send);
    // The offset of a half message is the number of its transaction, which the client repeats with the outcome.
    if (halfGroup !== null)
      transactions.begun({ brokerName, transaction: offset ?? 0, messageId: msgId }, halfGroup, request);
    const storeHost = addresses.storeHost(brokerName, request);
    const hasPlace = halfGroup === null && brokerName === request.brokerName;
    const ids = results.map((result) =>
      offsetMessageId(
        storeHost,
        hasPlace && result.offset !== null
          ? commitLogOffsetOf(topicNumber, queueId, result.offset)
          : unqueuedOffsetOf(result.msgId),
      ),
    );
    const fields = {
      msgId: ids.join(),
      queueId: String(queueId),
      queueOffset: String(offset ?? 0),
      MSG_REGION: 'DefaultRegion',
      TRACE_ON: 'false',
    };
    return {
      fields:
        halfGroup === null ? fields : { ...fields, transactionId: send.properties.get(Property.uniqueKey) ?? msgId },
    };
  }
}

/** @throws RemotingError */
function checkSupported({ topic, properties }: Send): void {
  if (topic === TRACE_TOPIC)
    throw illegal("LedgerMQ does not store RocketMQ's message traces: switch enableMsgTrace off in the client");
  if (isDlqTopic(topic))
    throw illegal(
      'only brokers write dead letters: let the consumer fail the message, with delayLevelWhenNextConsume -1',
    );
  // A consumer would do the work, and its reply would never arrive.
  if (properties.has('REPLY_TO_CLIENT') && properties.has('CORRELATION_ID'))
    throw illegal(
      'request() is not supported, and nothing was stored: use send(), and let the consumer send its reply to a topic',
    );
}

/** @throws LedgerError QUEUE_NOT_FOUND */
function queueOf(route: TopicRoute, { topic, queueId }: Send, { brokerName, cluster }: RemotingRequest): MessageQueue {
  const queues = route.placement.find((place) => place.brokerName === brokerName)?.queues ?? 0;
  if (queues === 0 || queueId >= queues)
    throw new LedgerError(
      'QUEUE_NOT_FOUND',
      `${topic} has no queue ${queueId} in broker group ${JSON.stringify(brokerName.slice(0, 128))}`,
    );
  return { topic, brokerName, queueId: queueId >= 0 ? queueId : cluster.core.io.random.u32() % queues };
}

const isLed = ({ core }: GatewayCluster, brokerName: string): boolean => core.router.leader(brokerName)?.ready === true;

/**
 * Waits out an election. If it takes too long, nothing was sent, so the client's next attempt causes no duplicate.
 * @throws LedgerError NO_ROUTE
 */
async function untilLed(cluster: GatewayCluster, brokerName: string, untilMs: number): Promise<void> {
  const { core } = cluster;
  const led = Promise.withResolvers<void>();
  const forget = core.router.onBrokerChange(() => {
    if (isLed(cluster, brokerName)) led.resolve();
  });
  const leftMs = untilMs - core.io.clock.monotonicMs();
  core.router.suspect();
  if (leftMs > 0) await core.within(led.promise, leftMs);
  forget();
  if (!isLed(cluster, brokerName)) throw core.router.noLeader(brokerName);
}
