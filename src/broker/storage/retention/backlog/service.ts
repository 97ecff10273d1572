import { dropText } from '../../../../protocol/backlog-texts.ts';
import { LedgerError } from '../../../../protocol/errors.ts';
import { checkGroupName, checkNewTopicName, isDlqTopic, isRetryTopic } from '../../../../protocol/names.ts';
import { ALL_TOPICS, type DroppedMessages, isOfTopic } from '../../../../protocol/operations/backlogs.ts';
import { PushKind, type RequestBody } from '../../../../protocol/operations.ts';
import type { BrokerContext } from '../../../context.ts';
import type { PresentWorkers } from '../../../jobs/present-workers.ts';
import { StateLimits } from '../../../limits.ts';
import { type Answer, inSteps } from '../../../requests/answers.ts';
import { change } from '../../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../../requests/proposals/pending-commands.ts';
import type { Session } from '../../../requests/session.ts';
import type { DropRecord } from './state/drops.ts';

/** One trim can drop messages of thousands of groups. Only so many are logged; `ledgermq retention drops` has more. */
const MAX_LOGGED_DROPS = 20;
/** No topic has this id. */
const NO_TOPIC = 0;

/** The drops that a user may see, newest first. */
export function dropsSeenBy({ access, state }: BrokerContext, session: Session): DroppedMessages[] {
  const isOwnTopic = (topic: string): boolean => isRetryTopic(topic) || isDlqTopic(topic);
  const isSeen = ({ group, topic }: DropRecord): boolean =>
    isOfTopic(group)
      ? access.seesTopic(session, topic)
      : access.seesGroup(session, group) && (isOwnTopic(topic) || access.seesTopic(session, topic));
  return state.drops
    .all()
    .filter(isSeen)
    .map(({ reported: _, ...drop }) => drop)
    .reverse();
}

/**
 * Handles operators' requests about backlogs: policies, the list of drops, `ledgermq group forget` and
 * `ledgermq dlq purge`. It also reports drops to the broker's log and to consumers.
 */
export class BacklogService {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #workers: PresentWorkers;
  /**
   * The drops of which this leader has warned a consumer. It prevents further warnings until `dropsReported` is
   * applied. A further drop replaces the record, and so is reported again.
   */
  readonly #reported = new WeakSet<DropRecord>();

  constructor(context: BrokerContext, commands: PendingCommands, workers: PresentWorkers) {
    this.#context = context;
    this.#commands = commands;
    this.#workers = workers;
    context.state.drops.onDropped = ({ drops, messages: inAllGroups }, cause) => {
      if (!context.leadership.leader) return;
      for (const drop of drops.slice(0, MAX_LOGGED_DROPS))
        context.metrics.event('unconsumed messages deleted', { ...drop, cause, inAllGroups });
    };
  }

  /** Called for each pull and pop. The first consumer after a drop gets a warning. */
  reportDrops(session: Session, { group, topic }: { readonly group: string; readonly topic: string }): void {
    const record = this.#context.state.drops.of(group)?.get(topic);
    if (
      record === undefined ||
      record.reported === record.messages ||
      this.#reported.has(record) ||
      !this.#context.leadership.ready
    )
      return;
    this.#reported.add(record);
    session.push(PushKind.groupWarning, {
      group,
      topic,
      text: dropText({ ...record, messages: record.messages - record.reported }),
    });
    // If this fails, the next leader reports the drop again.
    this.#commands.propose({ type: 'dropsReported', group, topic, messages: record.messages }, () => undefined);
  }

  listDrops(session: Session): Answer<'dropList'> {
    return inSteps({ drops: dropsSeenBy(this.#context, session) });
  }

  listPolicies(): Answer<'backlogPolicyList'> {
    const { state } = this.#context;
    const { general } = state.backlogPolicies;
    return inSteps({
      ...(general !== null && { general }),
      policies: state.backlogPolicies.all(),
      retentionMs: state.setting('retentionMs'),
    });
  }

  setPolicy(subject: RequestBody<'backlogPolicySet'>): Answer<'backlogPolicySet'> {
    const { topic, policy } = subject;
    if (topic !== ALL_TOPICS) checkNewTopicName(topic);
    const full = `${StateLimits.maxBacklogPolicies} topics have their own backlog policy, the maximum: choose the usual one for all topics, and remove theirs with \`ledgermq retention backlog default --topic NAME\``;
    return change({
      command: { type: 'backlogPolicySet', topic, policy },
      logged: ['backlog policy set', subject],
      subject,
      cause: (code) => (code === 'TOO_MANY' ? full : undefined),
      response: () => ({}),
    });
  }

  clearDrops({ group }: RequestBody<'dropsClear'>): Answer<'dropsClear'> {
    checkGroupName(group);
    return change({
      command: { type: 'dropsClear', group },
      logged: ['drops clear', { group }],
      subject: { group },
      response: () => ({}),
    });
  }

  /** Removes a group's offsets in one topic, so that its backlog there is no longer kept. */
  forget({ group, topic }: RequestBody<'groupForget'>): Answer<'groupForget'> {
    checkGroupName(group);
    // Without its offset, the group would get all its retained retries again.
    if (isRetryTopic(topic))
      throw new LedgerError(
        'BAD_REQUEST',
        'a group cannot forget its retries: skip them with `ledgermq group reset-offset`',
      );
    const inUse = `consumer group ${group} still consumes ${topic}: stop these consumers, or remove the topic from their subscriptions`;
    const topicId = this.#context.state.topics.named(topic)?.id ?? NO_TOPIC;
    return change({
      // Only the leader knows the workers, so apply cannot check this.
      command: () =>
        this.#workers(group, topic).length > 0 ? 'GROUP_IN_USE' : { type: 'groupForget', group, topicId },
      logged: ['group forget', { group, topic }],
      subject: { group, topic },
      cause: (code) => (code === 'GROUP_IN_USE' ? inUse : undefined),
      response: ([offsets = 0, messages = 0]) => ({ offsets, messages }),
    });
  }

  purge({ group }: RequestBody<'deadLettersPurge'>): Answer<'deadLettersPurge'> {
    checkGroupName(group);
    return change({
      command: { type: 'deadLettersPurge', group },
      logged: ['dead letters purge', { group }],
      subject: { group },
      response: ([messages = 0]) => {
        if (messages > 0) this.#context.observations.jobsRemoved(group);
        return { messages };
      },
    });
  }
}
