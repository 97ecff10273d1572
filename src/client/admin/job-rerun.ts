/**
 * Runs a finished job again, as a new job. The copy must not have the old id, because callers and waiting jobs rely on
 * an end being final.
 */
import { LedgerError } from '../../protocol/errors.ts';
import { OCCURRENCE_PROPERTY } from '../../protocol/occurrence.ts';
import type { TopicRoute } from '../../protocol/operations/routes.ts';
import { Op } from '../../protocol/operations.ts';
import { Perm } from '../../protocol/perm.ts';
import { Property } from '../../protocol/properties.ts';
import { isForOtherGroup } from '../consuming/expiry.ts';
import type { AddOptions } from '../jobs/job-options.ts';
import type { JobRef } from '../jobs/job-ref.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import { JOB_PROPERTIES, type JobMessage } from '../producing/dedup.ts';
import { ProducerCore } from '../producing/producer-core.ts';
import { producerSettings } from '../producing/producer-settings.ts';
import type { JobState } from '../results/job-state.ts';
import { markQueue } from '../results/queue-mark.ts';
import { addedJobOf, type KeepResult, withNoteProperties } from '../results/result-options.ts';
import type { AddedJob } from '../results/types.ts';
import type { Message } from '../types.ts';
import { propertiesOf } from './dead-letter-replay.ts';
import type { GroupPort } from './group-port.ts';
import { checkNames } from './job-lists.ts';
import { JobAdmin } from './jobs.ts';
import { lookInGroups } from './lookups.ts';
import { foundMessage } from './message-search.ts';

/** The charset belongs to the body. The name of a schedule chooses the handler of a job without a tag. */
const KEPT_PROPERTIES = [Property.charset, OCCURRENCE_PROPERTY];

const NOT_FINISHED: Readonly<Partial<Record<JobState['state'], string>>> = {
  waiting: 'it still waits for a worker',
  inProgress: 'a worker has it now',
  retrying: 'it waits for its retry, which you can start early',
  delayed: 'it is delayed, and you can start it early',
  deadLetter: 'it is a dead letter, so retry it instead',
  expired: 'it has expired, so add it again if it is still wanted',
};

/** The arguments with which add() runs a job again. Its body is as it was stored, so no schema applies to it. */
export interface JobCopy {
  readonly body: Uint8Array;
  readonly options: AddOptions<KeepResult> & Pick<JobMessage, typeof JOB_PROPERTIES>;
}

/** @throws LedgerError JOB_NOT_FINISHED, MESSAGE_NOT_FOUND, BAD_REQUEST, and as JobAdmin.state() */
export async function copyOfFinished(port: GroupPort, group: string, topic: string, job: JobRef): Promise<JobCopy> {
  checkNames(group, topic);
  const { msgId, groups: [found] = [] } = (await new JobAdmin(port).states(topic, job, group)) ?? {};
  if (msgId === undefined || found === undefined || found.state === 'notRetained')
    throw new LedgerError('MESSAGE_NOT_FOUND', `${topic} has no such job, or retention has deleted it`);

  const cannot = `job ${msgId} cannot run again`;
  if (found.state === 'removed') throw new LedgerError('MESSAGE_NOT_FOUND', `${cannot}: it was removed`);
  if (found.state !== 'finished') {
    const cause = NOT_FINISHED[found.state] ?? found.reason ?? 'the brokers do not know how it has ended';
    throw new LedgerError('JOB_NOT_FINISHED', `only a finished job can run again, and ${msgId} is none: ${cause}`);
  }

  const message = await messageOf(port, group, topic, msgId);
  if (message === null) throw new LedgerError('MESSAGE_NOT_FOUND', `${cannot}: retention has deleted its body`);
  if (!message.decodable) throw new LedgerError('BAD_REQUEST', `${cannot}: its sender has stored it damaged`);

  const { route } = await port.core.router.find(topic, port.timeoutMs);
  return { body: message.body, options: optionsOf(message, group, route) };
}

/** For callers without a producer. @throws LedgerError as copyOfFinished() and producer.send() */
export async function rerunJob(port: GroupPort, group: string, topic: string, job: JobRef): Promise<AddedJob> {
  const { io, router } = port.core;
  const { body, options } = await copyOfFinished(port, group, topic, job);
  const message = withNoteProperties({ ...options, topic, body }, topic, group, false, io.clock.wallMs());

  // The copy may go to a broker group that the queue has got since its last job with a result.
  if (options.keepResult !== false) {
    const { refusal } = await markQueue(port, await port.brokerNames(topic), { topic, group });
    if (refusal !== null) throw refusal;
  }

  const producer = new ProducerCore(io, router, producerSettings({ deliveryTimeoutMs: port.timeoutMs }));
  try {
    return addedJobOf(await producer.sendWith(message, { properties: [], isHalf: false }), message);
  } finally {
    await producer.close();
  }
}

/**
 * The replays of dead letters share the id of their job, and may have been edited. So this finds the newest message that
 * the group has got. @returns null if no broker group has one
 */
async function messageOf(port: GroupPort, group: string, topic: string, id: string): Promise<ReceivedMessage | null> {
  const ask = async (brokerName: string): Promise<ReceivedMessage> => {
    const { body, raw } = await port.askLeader(brokerName, Op.messageGet, { id, topic, queueId: 0, offset: 0, group });
    const { message } = foundMessage(brokerName, body, raw);
    if (message.topic === topic && !isForOtherGroup(group, message)) return message;

    const cause = `broker group ${brokerName} runs a release that cannot tell job ${id} from its replay for other workers`;
    throw new LedgerError('UNKNOWN_OPERATION', `${cause}: upgrade it`);
  };
  const { answers, failed } = await lookInGroups(
    port,
    topic,
    (brokerNames) => port.only(brokerNames).each(ask, { absent: 'MESSAGE_NOT_FOUND' }),
    (look) => look.answers.length + look.failed.length === 0,
  );

  const [newest = null] = answers.map(({ body }) => body).sort((a, b) => b.storeTimeMs - a.storeTimeMs);
  if (newest === null && failed[0] !== undefined) throw failed[0].error;
  return newest;
}

/** They leave out what has served its purpose: the deduplication key, the delay, the expiry and `after`. */
function optionsOf(message: ReceivedMessage, group: string, route: TopicRoute): JobCopy['options'] {
  const { tag, keys, orderingKey, properties } = message;
  const keepsResult = message.property(Property.keepResult) === group;
  const isStateOnly = message.property(Property.stateOnly) !== undefined;
  return {
    keys,
    properties,
    ...(tag !== undefined && { tag }),
    ...(orderingKey !== undefined && { orderingKey }),
    ...placementOf(message, route),
    keepResult: keepsResult && (isStateOnly ? 'state' : true),
    [JOB_PROPERTIES]: [[Property.onlyGroup, group], ...propertiesOf(message, KEPT_PROPERTIES)],
  };
}

/**
 * The copy goes where a new job with its ordering key would go now. If the sender has chosen the queue instead, the other
 * jobs of the key are in that queue, as long as it is open.
 */
function placementOf(message: ReceivedMessage, route: TopicRoute): Pick<Message, 'priority' | 'queue'> {
  // In a topic with priorities, each queue is one of them.
  const hasPriority = message.priority !== undefined || (route.priorities !== undefined && message.queueId > 0);
  if (hasPriority) return { priority: message.priority ?? message.queueId };
  if (message.orderingKey === undefined || message.property(Property.ownQueue) === undefined) return {};

  const place = route.placement.find(({ brokerName }) => brokerName === message.brokerName);
  const isOpen = place !== undefined && ((place.perm ?? route.perm) & Perm.write) !== 0;
  return isOpen && message.queueId < place.queues ? { queue: message.queue } : {};
}
