/**
 * RocketMQ's classic consumers. They ask for the members of their group, share out the queues themselves, and pull.
 *
 * Members, locks and offsets are in the log of each broker group, so clients at different brokers see the same ones,
 * also after a failover. The gateway knows only which consumer a connection belongs to (members.ts). A client that has
 * reconnected says that with its next heartbeat, up to 30 s later; until then it is served without a name.
 */
import type { MessageQueue } from '../../../client/messages/message-queue.ts';
import type { Clock, Timer } from '../../../io/clock.ts';
import { RETRY_TOPIC_PREFIX } from '../../../protocol/names.ts';
import { Op } from '../../../protocol/operations.ts';
import { isNotYetCreated } from '../routes.ts';
import type { BrokerAddresses } from './addresses.ts';
import { RemotingError, ResponseCode } from './codes.ts';
import { offsetMessageId, placeOf } from './commit-log-offset.ts';
import type { Answer } from './connection.ts';
import { Fields } from './fields.ts';
import { Locking } from './locking.ts';
import { declarationOf, Members, subscriptionOf } from './members.ts';
import { sendBackTimeoutMs } from './misread-errors.ts';
import { type Committer, OffsetCommits } from './offset-commits.ts';
import { Pulling } from './pulling.ts';
import {
  type Farewell,
  type Handlers,
  type Heartbeat,
  REQUEST_TIMEOUT_MS,
  type RemotingPart,
  type RemotingRequest,
  type Send,
} from './request.ts';
import { checkOrigin, placeIn, retryLimitOf, sendBack } from './send-backs.ts';
import { committedOffsets, type QueueRange, queueRange, startOffset } from './start-offsets.ts';

/**
 * mqadmin, RocketMQ's dashboard and its exporter read single messages under this name. They share no queues, so they
 * need not join.
 */
const TOOLS_GROUP = 'TOOLS_CONSUMER';
const SWEEP_MS = 5_000;

const offsetAnswer = (offset: number): Answer => ({ fields: { offset: String(offset) } });

export class Consuming implements RemotingPart {
  readonly handlers: Handlers = {
    pullMessage: (request) => this.#pull(request),
    litePullMessage: (request) => this.#pull(request),
    getConsumerListByGroup: (request) => this.#listMembers(request),
    queryConsumerOffset: (request) => this.#queryOffset(request),
    updateConsumerOffset: (request) => this.#commit(request),
    getMinOffset: async (request) => offsetAnswer((await rangeOf(request)).minOffset),
    getMaxOffset: async (request) => offsetAnswer((await rangeOf(request)).maxOffset),
    searchOffsetByTimestamp: (request) => searchOffset(request),
    consumerSendMsgBack: (request) => this.#sendBack(request),
    lockBatchMq: (request) => this.#locking.lock(request),
    unlockBatchMq: (request) => this.#locking.unlock(request),
    checkClientConfig: ({ body }) => {
      this.#pulling.filterOf(subscriptionOf(Fields.ofJson(body).object('subscriptionData'), 'subString'));
      return {};
    },
  };
  readonly #clock: Clock;
  readonly #addresses: BrokerAddresses;
  readonly #commits = new OffsetCommits();
  readonly #members = new Members(({ cluster, declared }, brokerName) =>
    this.#commits.settled({ cluster, brokerName, group: declared.group, member: declared.clientId }),
  );
  readonly #pulling: Pulling;
  readonly #locking = new Locking(this.#commits);
  #timer: Timer;

  constructor(clock: Clock, addresses: BrokerAddresses) {
    this.#clock = clock;
    this.#addresses = addresses;
    this.#pulling = new Pulling(addresses, this.#commits);
    this.#timer = this.#arm();
  }

  heartbeat({ clientId, consumers }: Heartbeat, request: RemotingRequest): Promise<void> {
    const declarations = consumers
      .map((fields) => declarationOf(clientId, fields))
      .filter(({ group }) => group !== TOOLS_GROUP);
    return this.#members.heard(request, declarations);
  }

  async unregister({ consumerGroup }: Farewell, request: RemotingRequest): Promise<void> {
    const consumer = this.#members.of(request, consumerGroup);
    if (consumer !== undefined) await this.#members.remove(consumer);
  }

  async sendToRetryTopic(send: Send, request: RemotingRequest): Promise<Answer> {
    const { brokerName, commitLogOffset } = placeIn(send.properties);
    const place = await placeOf(request.cluster, brokerName, commitLogOffset);
    const group = send.topic.slice(RETRY_TOPIC_PREFIX.length);
    const committer = this.#committer({ ...request, brokerName }, group);

    const attempts = send.reconsumeTimes;
    const limit = retryLimitOf(send.maxReconsumeTimes);
    const message = {
      offset: place.offset,
      delayLevel: attempts >= limit ? -1 : 0,
      delayMs: 0,
      attempts,
      mayBeLate: true,
    };
    await sendBack(committer, place, message, limit);

    const msgId = offsetMessageId(this.#addresses.storeHost(brokerName, request), commitLogOffset);
    return { fields: { msgId, queueId: '0', queueOffset: '0' } };
  }

  drain(): void {
    this.#pulling.drain();
  }

  close(): void {
    this.#clock.clearTimer(this.#timer);
    // The memberships expire by themselves if no leader answers.
    void this.#members.removeIf(() => true);
  }

  #arm(): Timer {
    return this.#clock.setTimer(SWEEP_MS, () => {
      const nowMs = this.#clock.monotonicMs();
      this.#members.sweep(nowMs);
      this.#pulling.ahead.sweep(nowMs);
      this.#timer = this.#arm();
    });
  }

  #committer(request: RemotingRequest, group = request.fields.text('consumerGroup')): Committer {
    const { cluster, brokerName } = request;
    if (group === '') throw new RemotingError(ResponseCode.INVALID_PARAMETER, 'the consumer group is empty');

    const member = this.#members.of(request, group)?.nameAt(brokerName) ?? '';
    return { cluster, brokerName, group, member };
  }

  async #pull(request: RemotingRequest): Promise<Answer> {
    const consumer = this.#members.of(request, request.fields.text('consumerGroup'));
    if (consumer?.memberships.has(request.brokerName) === false) await consumer.join(request.brokerName);
    return this.#pulling.pull(request, this.#committer(request), consumer);
  }

  async #listMembers(request: RemotingRequest): Promise<Answer> {
    const { cluster, brokerName, fields } = request;
    const group = fields.text('consumerGroup');
    const ask = async (): Promise<readonly string[]> => {
      await this.#members.of(request, group)?.join(brokerName);
      const reply = await cluster.core.askLeader(brokerName, Op.groupMembers, { group }, REQUEST_TIMEOUT_MS);
      return reply.body.members;
    };

    let members = await ask();
    // A client asks once one broker group has accepted it. Its first heartbeat to the others may still be on its way.
    if (members.length === 0 && (await this.#members.hears(request, group))) members = await ask();

    // With an empty list, a client would drop its queues.
    if (members.length === 0)
      throw new RemotingError(ResponseCode.SYSTEM_ERROR, `no consumer for this group, ${group}`);
    return { body: JSON.stringify({ consumerIdList: members }) };
  }

  async #queryOffset(request: RemotingRequest): Promise<Answer> {
    const { cluster, fields } = request;
    const group = fields.text('consumerGroup');
    const queue = queueOf(request);

    const [committed = -1] = await committedOffsets(cluster, group, queue, [queue.queueId]);
    if (committed >= 0) return offsetAnswer(committed);

    const wanted = this.#members.of(request, group)?.declared.start ?? 'unknown';
    const wantsStart = fields.boolean('setZeroIfNotFound', true);
    const start = wantsStart ? await startOffset(cluster, group, queue, wanted) : null;
    if (start !== null) return offsetAnswer(start);

    return { code: ResponseCode.QUERY_NOT_FOUND, remark: `consumer group ${group} has no offset in this queue` };
  }

  async #commit(request: RemotingRequest): Promise<Answer> {
    const { fields } = request;
    const topic = fields.text('topic');
    const queueId = fields.integer('queueId');
    const offset = fields.integer('commitOffset');
    // Clients commit −1 for a queue in which they have not begun.
    if (offset < 0) return {};

    const failure = await this.#commits.commit(this.#committer(request), { topic, queueId, offset });
    if (failure !== undefined && !isNotYetCreated(failure, topic)) throw failure;
    return {};
  }

  async #sendBack(request: RemotingRequest): Promise<Answer> {
    const { cluster, brokerName, fields } = request;
    const timeoutMs = sendBackTimeoutMs(request.language);
    const place = await placeOf(cluster, brokerName, fields.long('offset'), timeoutMs);
    await checkOrigin(request, place);

    // This comes after the look-ups, because the consumer may have left during them.
    const committer = this.#committer(request, fields.text('group'));
    // A client that gives up closes its connection, and so leaves its group.
    const member = timeoutMs > REQUEST_TIMEOUT_MS ? '' : committer.member;

    const message = {
      offset: place.offset,
      delayLevel: fields.integer('delayLevel', 0),
      delayMs: 0,
      attempts: 1,
      mayBeLate: true,
    };
    const limit = retryLimitOf(fields.integer('maxReconsumeTimes', -1));
    await sendBack({ ...committer, member }, place, message, limit, timeoutMs);
    return {};
  }
}

const queueOf = ({ brokerName, fields }: RemotingRequest): MessageQueue => ({
  topic: fields.text('topic'),
  brokerName,
  queueId: fields.integer('queueId'),
});

const rangeOf = (request: RemotingRequest, timeMs = 0): Promise<QueueRange> =>
  queueRange(request.cluster, queueOf(request), timeMs);

/** The first offset at or after a time; with the boundary UPPER, the last one at or before it. */
async function searchOffset(request: RemotingRequest): Promise<Answer> {
  const timeMs = Math.max(0, request.fields.integer('timestamp'));
  const isUpper = request.fields.text('boundaryType', '').toUpperCase() === 'UPPER';
  if (!isUpper) {
    const { timeOffset } = await rangeOf(request, timeMs);
    return offsetAnswer(timeOffset);
  }

  const { minOffset, timeOffset } = await rangeOf(request, timeMs + 1);
  return offsetAnswer(Math.max(minOffset, timeOffset - 1));
}
