import type { EventName } from '../../../metrics/events.ts';
import { dropText } from '../../../protocol/backlog-texts.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';
import { checkGroupName, checkNewTopicName, isDlqTopic, isRetryTopic } from '../../../protocol/names.ts';
import { ALL_TOPICS, type DroppedMessages } from '../../../protocol/operations/backlogs.ts';
import { Op, PushKind, type RequestBody } from '../../../protocol/operations.ts';
import type { RequestKey } from '../../../protocol/request-key.ts';
import { refuse } from '../../answers.ts';
import type { BrokerContext } from '../../context.ts';
import type { PresentWorkers } from '../../jobs/present-workers.ts';
import { StateLimits } from '../../limits.ts';
import type { PendingCommands } from '../../proposals/pending-commands.ts';
import { nameRefusal } from '../../refusals/name-refusal.ts';
import { requester, type Session } from '../../session.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { DropRecord } from './drops.ts';

/** One trim can hit thousands of groups. The table has them all. */
const MAX_LOGGED_DROPS = 20;
/** No topic has this id. */
const NO_TOPIC = 0;

interface Asking {
  readonly session: Session;
  readonly requestId: number;
  readonly key: RequestKey | null;
}

interface Change {
  readonly command: PlainCommand;
  readonly event: EventName;
  readonly subject: { readonly group?: string; readonly topic?: string };
  /** Texts for the errors that only this request can explain. */
  readonly causes?: Partial<Record<ErrorCode, string>>;
  /** What the leader knows against the change, beyond the replicated state. */
  readonly refusal?: ErrorCode | null;
  respond(results: readonly number[]): void;
}

/** The drops that a user may see, newest first. */
export function dropsSeenBy({ access, state }: BrokerContext, session: Session): DroppedMessages[] {
  const isOwnTopic = (topic: string): boolean => isRetryTopic(topic) || isDlqTopic(topic);
  return state.drops
    .all()
    .filter(({ group, topic }) => access.seesGroup(session, group) && (isOwnTopic(topic) || access.seesTopic(session, topic)))
    .map(({ reported: _, ...drop }) => drop)
    .reverse();
}

/** Handles operators' requests about backlogs, and reports drops to the log and to consumers. */
export class BacklogService {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #workers: PresentWorkers;
  /** Covers the time until `dropsReported` is applied. A further drop replaces the record. */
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
    if (record === undefined || record.reported === record.messages || this.#reported.has(record) || !this.#context.leadership.ready)
      return;
    this.#reported.add(record);
    session.push(PushKind.groupWarning, { group, topic, text: dropText({ ...record, messages: record.messages - record.reported }) });
    // If this fails, the next leader reports the drop again.
    this.#commands.propose({ type: 'dropsReported', group, topic, messages: record.messages }, () => undefined);
  }

  listDrops(session: Session, requestId: number): void {
    session.respondInSteps(Op.dropList, requestId, { drops: dropsSeenBy(this.#context, session) });
  }

  listPolicies(session: Session, requestId: number): void {
    const { state } = this.#context;
    const { general } = state.backlogPolicies;
    const body = { ...(general !== null && { general }), policies: state.backlogPolicies.all(), retentionMs: state.setting('retentionMs') };
    session.respondInSteps(Op.backlogPolicyList, requestId, body);
  }

  setPolicy(asking: Asking, subject: RequestBody<'backlogPolicySet'>): void {
    const { topic, policy } = subject;
    if (topic !== ALL_TOPICS && refusesName(asking, () => checkNewTopicName(topic))) return;
    const full = `${StateLimits.maxBacklogPolicies} topics have their own backlog policy, the maximum: choose the usual one for all topics, and remove theirs with \`ledgermq retention backlog default --topic NAME\``;
    this.#change(asking, {
      command: { type: 'backlogPolicySet', topic, policy },
      event: 'backlog policy set',
      subject,
      causes: { TOO_MANY: full },
      respond: () => asking.session.respond(Op.backlogPolicySet, asking.requestId, {}),
    });
  }

  clearDrops(asking: Asking, { group }: RequestBody<'dropsClear'>): void {
    if (refusesName(asking, () => checkGroupName(group))) return;
    this.#change(asking, {
      command: { type: 'dropsClear', group },
      event: 'drops clear',
      subject: { group },
      respond: () => asking.session.respond(Op.dropsClear, asking.requestId, {}),
    });
  }

  forget(asking: Asking, { group, topic }: RequestBody<'groupForget'>): void {
    if (refusesName(asking, () => checkGroupName(group))) return;
    // Without its offset, the group would get all its retained retries again.
    if (isRetryTopic(topic)) {
      asking.session.refuse(
        asking.requestId,
        'BAD_REQUEST',
        'a group cannot forget its retries: skip them with `ledgermq group reset-offset`',
      );
      return;
    }
    this.#change(asking, {
      command: { type: 'groupForget', group, topicId: this.#context.state.topics.named(topic)?.id ?? NO_TOPIC },
      event: 'group forget',
      subject: { group, topic },
      refusal: this.#workers(group, topic).length > 0 ? 'GROUP_IN_USE' : null,
      causes: {
        GROUP_IN_USE: `consumer group ${group} still consumes ${topic}: stop these consumers, or remove the topic from their subscriptions`,
      },
      respond: ([offsets = 0, messages = 0]) => asking.session.respond(Op.groupForget, asking.requestId, { offsets, messages }),
    });
  }

  purge(asking: Asking, { group }: RequestBody<'deadLettersPurge'>): void {
    if (refusesName(asking, () => checkGroupName(group))) return;
    this.#change(asking, {
      command: { type: 'deadLettersPurge', group },
      event: 'dead letters purge',
      subject: { group },
      respond: ([messages = 0]) => asking.session.respond(Op.deadLettersPurge, asking.requestId, { messages }),
    });
  }

  #change({ session, requestId, key }: Asking, { command, event, subject, causes, refusal = null, respond }: Change): void {
    const done = (error: ErrorCode | null, results: readonly number[]): void => {
      this.#context.metrics.event(event, { ...subject, requestId, ...requester(session), error: error ?? '' });
      if (error === null) respond(results);
      else if (causes?.[error] !== undefined) session.refuse(requestId, error, causes[error]);
      else refuse(this.#context, session, requestId, error, subject);
    };
    if (this.#commands.repeated(key, done)) return;
    if (refusal !== null) done(refusal, []);
    else this.#commands.propose(command, done, [], { key });
  }
}

function refusesName({ session, requestId }: Asking, check: () => void): boolean {
  const refusal = nameRefusal(check);
  if (refusal !== null) session.refuse(requestId, refusal.code, refusal.detail);
  return refusal !== null;
}
