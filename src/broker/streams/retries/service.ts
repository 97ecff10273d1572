import type { EventName } from '../../../metrics/events.ts';
import { onGroup } from '../../../protocol/access/actions.ts';
import { ERRORS, type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { causesOf } from '../../../protocol/item-errors.ts';
import { checkUserGroupName, dlqTopicOf, ownerOfTopic, retryTopicOf } from '../../../protocol/names.ts';
import { retryDelayOf } from '../../../protocol/operations/group-controls.ts';
import type { SendBackRequest, SentBackMessage } from '../../../protocol/operations/retries.ts';
import { Op, type OperationName, type RequestBody, type ResponseBody } from '../../../protocol/operations.ts';
import type { RequestKey } from '../../../protocol/request-key.ts';
import { MAX_LIST } from '../../../protocol/schema.ts';
import { GroupAccess } from '../../admin/access/group-access.ts';
import type { QueueState, TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { noteDead, noteSentBack } from '../../jobs/health/events.ts';
import type { EarlierCopies } from '../../jobs/removal/earlier-copies.ts';
import { type Answer, type ReadyAnswer, refuse, refuseWith } from '../../requests/answers.ts';
import { change } from '../../requests/proposals/changes.ts';
import { askedIn, type CommandDone, type PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { causeOf, refusalError } from '../../requests/refusals/causes.ts';
import { SENT_BACK_CAUSE } from '../../requests/refusals/group-limits.ts';
import type { Session } from '../../requests/session.ts';
import { pendingStepError } from '../../sending/delay/clock-wait.ts';
import { MessageReferences } from '../../sending/references/message-references.ts';
import type { DeliveryReference } from '../../sending/references/state/delivery.ts';
import type { Reason } from '../../sending/references/state/stored-reason.ts';
import type { CommandOf } from '../../state/commands.ts';
import { nameRefusal } from '../../state/name-refusal.ts';
import type { StoredResult } from '../../state/stored-result.ts';
import { Gaps } from '../../storage/retention/gaps/state/gaps.ts';
import type { MemberOrder } from '../groups/member-order.ts';
import { ownership } from '../groups/state/groups.ts';
import { LogRanges } from '../pull/log-ranges.ts';
import type { Reader } from '../pull/reader.ts';
import { LetterOrigins } from './letter-origins.ts';
import { LetterReasons } from './letter-reasons.ts';
import type { SentBack } from './state/commands.ts';
import type { SendBackCommand } from './state/retries.ts';

/** As in RocketMQ, the first retry is at delay level 3 (10 s), and each further one a level higher. */
const FIRST_RETRY_LEVEL = 3;
/**
 * Highest delay level and number of failed attempts that a reference can hold; levels above the last one count as the
 * last one.
 */
const MAX_ATTEMPTS = 0xffff;
/** The delay level that makes a dead letter. */
const DEAD = -1;
/** Letters for which one answer has the reasons. */
const MAX_REASONS = 4_096;

/** The refusal of a whole request, or the error number of each message. */
type Outcome = ErrorCode | readonly number[];

/** The messages of a request, as they are proposed. */
interface Prepared {
  /** Error number of each message of the request; 0: it is proposed. */
  readonly refusals: number[];
  /** One for each reference. */
  readonly messages: SentBack[];
  readonly references: DeliveryReference[];
}

/**
 * Handles send-backs at the leader: a consumer of a stream returns messages at which its handler has failed. The
 * service finds the message at each offset, decides whether it is retried and when, or becomes a dead letter, and
 * proposes that. The decision is in the entry. Apply checks again whether it is still allowed (`state/retries.ts`).
 *
 * It also answers the requests that mark dead letters as replayed, remove them, and list their marks and reasons.
 */
export class RetryService {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #reader: Reader;
  readonly #order: MemberOrder;
  readonly #reasons: LetterReasons;
  /** Requests whose messages or reasons are being looked up. */
  #underWay = 0;
  readonly origins: LetterOrigins;

  constructor(context: BrokerContext, commands: PendingCommands, reader: Reader, order: MemberOrder) {
    this.#context = context;
    this.#commands = commands;
    this.#reader = reader;
    this.#order = order;
    this.#reasons = new LetterReasons(context, new LogRanges(context, reader));
    this.origins = new LetterOrigins(context, reader);
  }

  sendBack(session: Session, requestId: number, request: SendBackRequest, key: RequestKey | null): void {
    const answer = (
      _error: ErrorCode | null,
      results: readonly number[],
      _index: number,
      before: StoredResult | null,
    ): void => this.#respond(session, requestId, request, errorsOf(before?.note ?? [], results));
    if (this.#commands.repeated(key, answer)) return;
    const refusal = this.#refusal(request);
    if (refusal !== null) {
      refuse(this.#context, session, requestId, refusal, request);
      return;
    }

    const stepError = pendingStepError(this.#context);
    if (stepError !== null) {
      refuseWith(session, requestId, stepError);
      return;
    }

    const joins = request.mayBeLate !== true;
    const endRequest = this.#order.begin(request);
    this.#store(session, request, key, joins)
      .finally(endRequest)
      .then((outcome) => {
        if (typeof outcome === 'string') refuse(this.#context, session, requestId, outcome, request);
        else this.#respond(session, requestId, request, outcome);
      })
      .catch((error: unknown) => refuseWith(session, requestId, error));
  }

  #respond(session: Session, requestId: number, request: SendBackRequest, errors: readonly number[]): void {
    const causes = causesOf(errors, (code, at) =>
      code === 'TOO_MANY' ? SENT_BACK_CAUSE : causeOf(this.#context, code, { ...request, ...request.messages[at] }),
    );
    session.respond(Op.sendBack, requestId, { errors, ...causes });
  }

  #refusal({ group: name, member, topic: topicName, queueId, epoch, messages }: SendBackRequest): ErrorCode | null {
    const { leadership, state, limits } = this.#context;
    const refusal = leadership.refusal() ?? nameRefusal(() => checkUserGroupName(name))?.code ?? null;
    if (refusal !== null) return refusal;
    if (messages.length === 0) return 'BAD_REQUEST';
    if (this.#underWay >= limits.maxPendingCommands) return 'BUSY';
    const topic = state.topics.named(topicName);
    if (topic === undefined) return 'TOPIC_NOT_FOUND';
    if (topic.queues[queueId] === undefined) return 'QUEUE_NOT_FOUND';
    const group = state.groups.named(name);
    if (group === undefined) return 'UNKNOWN_MEMBER';
    return ownership(group, member, topic.id, queueId, epoch);
  }

  /**
   * Proposes the send-back, and waits for its result.
   * @param joins whether neighbouring messages that are retried at the same time share one reference, as a *series*
   */
  async #store(session: Session, request: SendBackRequest, key: RequestKey | null, joins: boolean): Promise<Outcome> {
    const { group, member, epoch, queueId } = request;
    const { topics } = this.#context.state;
    const { id: topicId, queues } = topics.named(request.topic) as TopicState;
    this.#underWay++;
    const preparing = this.#prepare(queues[queueId] as QueueState, request, joins);
    const { refusals, messages, references } = await preparing.finally(() => this.#underWay--);
    if (messages.length === 0) return refusals;
    this.#checkOrigins(session, request.topic, references);
    if (this.#commands.mayBeTrimmed(references))
      throw new LedgerError(
        'NOT_READY',
        'retention is removing the part of the log that has these messages; try again',
      );
    const hasSeries = references.some(({ count }) => count > 1);
    // The command for series cannot make dead letters, so each message needs a reference of its own.
    if (hasSeries && messages.some(([, level]) => level === DEAD))
      return this.#refusal(request) ?? this.#store(session, request, key, false);

    const what = { group, member, topicId, queueId, epoch, messages };
    const command: SendBackCommand = hasSeries
      ? { type: 'sendBackSeries', ...what }
      : { type: request.mayBeLate === true ? 'sendBackLate' : 'sendBack', ...what };
    const [error, results, , before] = await new Promise<Parameters<CommandDone>>((resolve) =>
      this.#commands.propose(
        command,
        (...outcome) => resolve(outcome),
        this.#withReason(references, messages, request),
        {
          key,
          note: refusals,
        },
      ),
    );
    // Some of the messages were sent back before, or there is no room for all: each needs a result of its own.
    if (hasSeries && error === 'NOT_READY') return this.#refusal(request) ?? this.#store(session, request, key, false);
    if (error !== null) return error;
    if (before !== null) return errorsOf(before.note, results);

    references.forEach((reference, i) => {
      if ((results[i] ?? 0) !== 0) return;
      noteSentBack(this.#context, group, topicId, reference);
      if (messages[i]?.[1] === DEAD) noteDead(this.#context, group, reference.originTopicId, 1);
    });
    return errorsOf(refusals, results);
  }

  /**
   * A group's retries can come from topics that this session may not read. Sending such a message back needs the same
   * permission as reading it.
   * @throws LedgerError NO_PERMISSION
   */
  #checkOrigins(session: Session, topic: string, references: readonly DeliveryReference[]): void {
    const { access, state } = this.#context;
    if (ownerOfTopic(topic) === null || access.isUnrestricted(session)) return;

    const letters = new GroupAccess(this.#context, session, 'sendBack');
    for (const id of new Set(references.map(({ originTopicId }) => originTopicId))) {
      const refusal = letters.letterRefusal(topic, state.topics.withId(id)?.name);
      if (refusal !== null) throw new LedgerError('NO_PERMISSION', refusal);
    }
  }

  #withReason(
    references: DeliveryReference[],
    messages: readonly SentBack[],
    { member, reason }: SendBackRequest,
  ): DeliveryReference[] {
    if (reason === undefined) return references;
    return references.map((reference, i) =>
      messages[i]?.[1] === DEAD ? { ...reference, why: { member, reason } } : reference,
    );
  }

  /**
   * Decides the next delivery of each message. It awaits only what is not in memory: a promise costs more than a
   * message's reference.
   */
  async #prepare(queue: QueueState, request: SendBackRequest, joins: boolean): Promise<Prepared> {
    const prepared: Prepared = { refusals: [], messages: [], references: [] };
    const sources = new MessageReferences(queue, this.#reader);
    let retries: TopicState | undefined;
    let deadLetters: TopicState | undefined;
    let alikeEnd = 0;
    // A member may not have heard of the group's settings yet.
    const settings = this.#context.state.controls.of(request.group)?.settings ?? {};
    const maxRetries = settings.maxAttempts === undefined ? request.maxReconsumeTimes : settings.maxAttempts - 1;
    for (let at = 0; at < request.messages.length; at = prepared.refusals.length) {
      const { offset, attempts, delayLevel, delayMs } = request.messages[at] as SentBackMessage;
      if (at === alikeEnd) alikeEnd = joins ? endOfAlike(request.messages, at) : at + 1;
      const found = sources.of(offset, alikeEnd - at);
      const source: DeliveryReference | null = found instanceof Promise ? await found : found;
      if (source === null) {
        prepared.refusals.push(ERRORS.MESSAGE_NOT_FOUND.number);
        continue;
      }
      // The failed attempts before this one. The client may have counted more than the stored reference has.
      const before = Math.min(Math.max(source.attempts, attempts - 1), MAX_ATTEMPTS - 1);
      const dead = delayLevel < 0 || before >= maxRetries;
      if (dead) deadLetters ??= await this.#topic(request.group, true);
      else retries ??= await this.#topic(request.group, false);
      const level = delayLevel === 0 ? Math.min(FIRST_RETRY_LEVEL + before, MAX_ATTEMPTS) : delayLevel;
      const groupDelayMs = delayLevel === 0 && delayMs === 0 ? retryDelayOf(settings, before + 1) : undefined;
      const count = dead ? 1 : source.count;
      for (let i = 0; i < count; i++) prepared.refusals.push(0);
      prepared.messages.push(
        dead ? [offset, DEAD, 0] : [offset, level, groupDelayMs === undefined ? delayMs : Math.max(1, groupDelayMs)],
      );
      prepared.references.push({
        ...source,
        count,
        topicId: ((dead ? deadLetters : retries) as TopicState).id,
        queueId: 0,
        attempts: before + 1,
      });
    }
    return prepared;
  }

  /**
   * Returns the group's retry or dead-letter topic, creating it if missing.
   * @throws LedgerError when the proposal is rejected
   */
  async #topic(group: string, dead: boolean): Promise<TopicState> {
    const { topics } = this.#context.state;
    const name = dead ? dlqTopicOf(group) : retryTopicOf(group);
    const known = topics.named(name);
    if (known !== undefined) return known;
    await this.#commands.commit({ type: 'retryTopicMake', group, dead });
    const made = topics.named(name);
    if (made === undefined) throw new LedgerError('INTERNAL', `topic ${name} was created but is missing`);
    return made;
  }

  /** Marks dead letters as replayed, so that an operator who replays them again can see it. */
  mark(session: Session, { group, offsets }: RequestBody<'deadLetterMark'>): Answer<'deadLetterMark'> {
    checkUserGroupName(group);
    return this.#changeLetters(session, { type: 'deadLetterMark', group, offsets }, 'dead letter replay');
  }

  /**
   * Removes dead letters, together with the earlier copies of their jobs. Safe to repeat: a letter that was removed
   * before counts as removed.
   */
  async remove(
    session: Session,
    { group, offsets, retried }: RequestBody<'deadLetterRemove'>,
    copies: EarlierCopies,
  ): Promise<ReadyAnswer<'deadLetterRemove'>> {
    const command = { type: 'deadLetterRemove', group, offsets } as const;
    const removal = await this.#changeLetters(session, command, 'dead letter remove');

    await copies.addLetters(offsets, new Set(retried));
    await copies.remove(askedIn(session));
    return removal;
  }

  /** Changes none of the letters if the session may not read one of them. */
  #changeLetters(
    session: Session,
    command: CommandOf<'deadLetterMark' | 'deadLetterRemove'>,
    event: EventName,
  ): Answer<'deadLetterMark'> {
    const { type, group, offsets } = command;
    const fields = { group, count: offsets.length, firstOffset: offsets[0] ?? -1 };
    const changing: ReadyAnswer<'deadLetterMark'> = change({
      command,
      namesUser: true,
      logged: [event, fields],
      subject: { group },
      response: (errors) => {
        if (type === 'deadLetterRemove' && errors.includes(0)) this.#context.observations.jobsRemoved(group);
        return { errors };
      },
    });
    if (this.#context.access.isUnrestricted(session)) return changing;

    return this.#refusals(session, type, group, offsets).then(([first]) => {
      if (first !== undefined) throw new LedgerError('NO_PERMISSION', first[1]);
      return changing;
    });
  }

  /** @returns why the session may not read some of these dead letters, by their offsets */
  async #refusals(
    session: Session,
    operation: OperationName,
    group: string,
    offsets: readonly number[],
  ): Promise<Map<number, string>> {
    const access = new GroupAccess(this.#context, session, operation);
    const topic = dlqTopicOf(group);
    const origins = await this.origins.at(topic, offsets);

    const refusals = new Map<number, string>();
    for (const offset of offsets) {
      // An offset without a letter may get one before the command is applied, and from any topic of the group.
      const refusal = origins.has(offset)
        ? access.letterRefusal(topic, origins.get(offset))
        : access.anyLetterRefusal(group);
      if (refusal !== null) refusals.set(offset, refusal);
    }
    return refusals;
  }

  /** For a page of dead letters: which of them were retried, replayed or removed (their *marks*), and why they died. */
  async marks(
    session: Session,
    { group, from, to, withoutReasons = false }: RequestBody<'deadLetterMarks'>,
  ): Promise<ResponseBody<'deadLetterMarks'>> {
    const { limits, state } = this.#context;
    if (this.#underWay >= limits.maxPendingCommands) throw refusalError(this.#context, 'BUSY', { group });

    // One page of letters can span any number of removed ones, so the limits do not count gaps.
    const gaps = state.topics.named(dlqTopicOf(group))?.queues[0]?.gaps ?? Gaps.NONE;
    const reasonsTo = withoutReasons ? from : ([...gaps.outside(from, to, MAX_REASONS)].at(-1)?.[1] ?? from);
    this.#underWay++;
    const reading = this.#readableReasons(session, group, from, reasonsTo);
    const found = await reading.finally(() => this.#underWay--);
    const reasons = Array.from(found, ([offset, { member, reason }]) => ({ offset, member, reason }));
    reasons.sort((a, b) => a.offset - b.offset);
    return { ...this.#marksNow(group, from, to), ...(reasons.length > 0 && { reasons }) };
  }

  #marksNow(group: string, from: number, to: number): ResponseBody<'deadLetterMarks'> {
    const { retries, topics } = this.#context.state;
    const { gaps = Gaps.NONE, minOffset: deletedBefore = to } = topics.named(dlqTopicOf(group))?.queues[0] ?? {};
    const marks = [...gaps.outside(from, to, MAX_LIST)].flatMap(([start, end]) => retries.marks(group, start, end));
    const inGaps = gaps.countBetween(from, to);
    return { marks, ...(deletedBefore > from && { deletedBefore }), ...(inGaps > 0 && { stored: to - from - inGaps }) };
  }

  /** The reasons that the session may see. An error's text may quote its message, so it needs the same permissions. */
  async #readableReasons(session: Session, group: string, from: number, to: number): Promise<Map<number, Reason>> {
    const { access } = this.#context;
    const isChecked = access.mode === 'enforce' && !access.isUnrestricted(session);
    if (isChecked && !access.allows(session, onGroup(group, 'Sub'))) return new Map();

    const reasons = await this.#reasons.between(group, from, to);
    const refusals = isChecked ? await this.#refusals(session, 'deadLetterMarks', group, [...reasons.keys()]) : [];
    for (const [offset] of refusals) reasons.delete(offset);
    return reasons;
  }
}

/**
 * @returns the index after the messages from `from` on that have consecutive offsets, and the same attempts and delay
 */
function endOfAlike(messages: readonly SentBackMessage[], from: number): number {
  const first = messages[from] as SentBackMessage;
  let end = from + 1;
  for (; end < messages.length; end++) {
    const { offset, attempts, delayLevel, delayMs } = messages[end] as SentBackMessage;
    if (offset !== first.offset + end - from || attempts !== first.attempts) break;
    if (delayLevel !== first.delayLevel || delayMs !== first.delayMs) break;
  }
  return end;
}

/**
 * @param refusals error of each message, 0 = it was proposed
 * @param results of the proposed messages, in order; none: all are 0
 */
function errorsOf(refusals: readonly number[], results: readonly number[]): number[] {
  let at = 0;
  return refusals.map((refusal) => (refusal !== 0 ? refusal : (results[at++] ?? 0)));
}
