import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../base/task.ts';
import { checkUserGroupName } from '../../../protocol/names.ts';
import type { HandoverWait } from '../../../protocol/operations/seals.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import { noteExpired, notePassedOver } from '../../jobs/health/events.ts';
import type { ConsumerRegistry } from '../../jobs/pop/consumers/consumer-registry.ts';
import { type Answer, answerLater, inSteps, type ReadyAnswer } from '../../requests/answers.ts';
import type { ListQueue } from '../../requests/list-queue.ts';
import { change } from '../../requests/proposals/changes.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import { nameRefusal } from '../../state/name-refusal.ts';
import { groupLagOf } from '../offsets/backlog.ts';
import type { RetryCounts } from '../retries/retry-counts.ts';
import { doneFrom, groupDescription, groupLag } from './describe.ts';
import { type GroupState, isBroadcasting } from './state/groups.ts';

/**
 * The cost limit of one page of the list of groups, in queues whose lag is added up. Encoding a consumer group costs as
 * much as GROUP_COST queues.
 */
const PART_LAGS = 8_000;
const GROUP_COST = 8;
/** The lag of so few queues is built and encoded in one step each, and does not wait for other lags. */
const MAX_QUEUES_OF_SMALL_LAG = 1_000;
/**
 * A description of so few queues and consumers never pauses. An answer that has paused holds up the large answers of
 * all clients, and on an overloaded broker every answer would pause.
 */
const MAX_ROWS_OF_SMALL_DESCRIPTION = 32;

type LagPlace = NonNullable<RequestBody<'groupLag'>['place']>;

/** An answer leaves out 0 waiting retries. null says that they are still being counted. */
const retryingField = (retrying: number | null): { readonly retrying?: number | null } =>
  retrying === 0 ? {} : { retrying };

/** Handles operators' requests about consumer groups: their list, members and lag, and resets of their offsets. */
export class GroupAdminService {
  readonly #context: BrokerContext;
  readonly #popConsumers: ConsumerRegistry;
  readonly #lists: ListQueue;
  readonly #retryCounts: RetryCounts;
  readonly #waitsOf: (group: string) => HandoverWait[];

  constructor(
    context: BrokerContext,
    popConsumers: ConsumerRegistry,
    lists: ListQueue,
    retryCounts: RetryCounts,
    waitsOf: (group: string) => HandoverWait[],
  ) {
    this.#context = context;
    this.#popConsumers = popConsumers;
    this.#lists = lists;
    this.#retryCounts = retryCounts;
    this.#waitsOf = waitsOf;
  }

  list(request: RequestBody<'groupList'>, session: Session): Answer<'groupList'> {
    return this.#retryCounts.whenCounted(() => this.#list(request, session));
  }

  #list({ from }: RequestBody<'groupList'>, session: Session): ReadyAnswer<'groupList'> {
    const { state, access } = this.#context;
    // Only the array is copied in this turn: reading the names of 50,000 groups takes more than 10 ms.
    const wanted = state.groups.from(from ?? '');
    const viewer = access.pinned(session);
    const registry = this.#popConsumers;
    const retryCounts = this.#retryCounts;
    return inSteps(function* (budget) {
      const groups: ResponseBody<'groupList'>['groups'][number][] = [];
      let cost = 0;
      for (const group of wanted) {
        if (budget.shouldYield()) yield;
        if (!access.seesGroup(viewer, group.name)) continue;
        cost += GROUP_COST + Math.max(group.offsets.size, group.owned.size);
        if (from !== undefined && cost > PART_LAGS && groups.length > 0) return { groups, next: group.name };
        const popConsumers = group.members.size > 0 ? 0 : registry.of(group.name).length;
        const summary = {
          group: group.name,
          epoch: group.epoch,
          members: group.members.size,
          ...(popConsumers > 0 && { popConsumers }),
          ...(isBroadcasting(group) && { isBroadcasting: true }),
        };
        const settledLetters = state.retries.countSettled(group.name);
        const retrying = retryingField(retryCounts.of(group.name));
        groups.push({
          ...summary,
          lag: yield* groupLag(group, state, budget),
          ...retrying,
          ...(settledLetters > 0 && { settledLetters }),
        });
      }
      return { groups };
    });
  }

  members({ group }: RequestBody<'groupMembers'>): Answer<'groupMembers'> {
    return { members: [...(this.#context.state.groups.named(group)?.members.keys() ?? [])].sort() };
  }

  describe(request: RequestBody<'groupDescribe'>): Answer<'groupDescribe'> {
    return this.#retryCounts.whenCounted(() => this.#describe(request), request.group);
  }

  #describe(request: RequestBody<'groupDescribe'>): ReadyAnswer<'groupDescribe'> {
    const context = this.#context;
    const registry = this.#popConsumers;
    const group = this.#existing(request.group);
    const expired = context.observations.expired.get(group);
    const filtered = context.observations.filtered.get(group);
    const retrying = retryingField(this.#retryCounts.of(group.name));
    const waits = this.#waitsOf(group.name);
    function* describe(budget: Budget): Task<ResponseBody<'groupDescribe'>> {
      const description = {
        ...(yield* groupDescription(group, context, registry, budget)),
        ...(waits.length > 0 && { waits }),
      };
      return {
        ...description,
        ...retrying,
        ...(expired !== undefined && { expired }),
        ...(filtered !== undefined && { filtered }),
      };
    }

    const rows = group.offsets.size + group.owned.size + group.members.size + registry.of(group.name).length;
    return rows <= MAX_ROWS_OF_SMALL_DESCRIPTION ? atOnce(describe(NO_LIMIT)) : inSteps(describe);
  }

  /**
   * A consumer reports the messages that it has passed over because they had expired. The leader only counts them, for
   * operators. Unknown names are not counted, or a client could create series of metrics without limit.
   */
  countExpired({ group: name, topic, messages, isSkipped }: RequestBody<'groupExpired'>): Answer<'groupExpired'> {
    const { state, metrics, observations } = this.#context;
    const group = state.groups.named(name);
    const topicId = state.topics.named(topic)?.id;
    if (group !== undefined && topicId !== undefined) {
      const sum = (observations.expired.get(group) ?? 0) + messages;
      observations.expired.set(group, Math.min(sum, Number.MAX_SAFE_INTEGER));
      metrics.messagesExpired(topic, name, messages);
      noteExpired(this.#context, name, topicId, messages);
      // Unless they were reported as skipped, the acknowledgement or commit of these messages counts them as finished.
      if (isSkipped !== true) notePassedOver(this.#context, name, topicId, messages);
    }
    return {};
  }

  lag(request: RequestBody<'groupLag'>): Answer<'groupLag'> {
    if (request.place !== undefined) return this.#doneFromPlace(request, request.place);
    return this.#retryCounts.whenCounted<ReadyAnswer<'groupLag'>>(() => this.#lag(request), request.group);
  }

  /** Counts the messages of one queue, from an offset on, that the group has finished or that were removed. */
  #doneFromPlace({ group, topic }: RequestBody<'groupLag'>, { queueId, offset }: LagPlace): Answer<'groupLag'> {
    const { state, replica } = this.#context;
    const queue = state.topics.named(topic)?.queues[queueId];
    const doneFromPlace = queue === undefined ? 0 : doneFrom(this.#existing(group), queue, state, offset);
    return { logTimeMs: replica.logTimeMs(), queues: [], doneFromPlace };
  }

  #lag({ group: name, topic }: RequestBody<'groupLag'>): Answer<'groupLag'> {
    const { state, replica, scheduler } = this.#context;
    const read = async (): Promise<ReadyAnswer<'groupLag'>> => {
      const before = this.#retryCounts.of(name, topic);
      const lag = await groupLagOf(this.#existing(name), topic, state, replica.logTimeMs(), scheduler);
      // Retries move between the timers and the queues while the lag is read. So they are counted before and after, or
      // a group with work left could seem to be done.
      return inSteps({ ...lag, ...retryingField(before === 0 ? this.#retryCounts.of(name, topic) : before) });
    };
    const { offsets, owned } = this.#existing(name);
    if (offsets.size + owned.size <= MAX_QUEUES_OF_SMALL_LAG) return read();
    return (request) => this.#lists.readSingly(request.session, () => answerLater(request, read()));
  }

  #existing(name: string): GroupState {
    const group = this.#context.state.groups.named(name);
    if (group === undefined) throw refusalError(this.#context, 'GROUP_NOT_FOUND', { group: name });
    return group;
  }

  resetOffset(request: RequestBody<'groupResetOffset'>): Answer<'groupResetOffset'> {
    const { group, queueId, offset } = request;
    return change({
      command: () => {
        const name = nameRefusal(() => checkUserGroupName(group));
        const topic = this.#context.state.topics.named(request.topic);
        const refusal =
          this.#context.leadership.refusal() ?? name?.code ?? (topic === undefined ? 'TOPIC_NOT_FOUND' : null);
        if (refusal !== null || topic === undefined || !(Number.isSafeInteger(offset) && offset >= 0))
          throw refusalError(this.#context, refusal ?? 'BAD_REQUEST', request);

        return { type: 'groupResetOffset', group, topicId: topic.id, queueId, offset };
      },
      namesUser: true,
      logged: [
        'offset reset',
        { group, topic: request.topic, queueId, offset: this.#context.state.shift.shifted(offset) },
      ],
      subject: request,
      response: ([previous = -1]) => ({ previous }),
    });
  }
}
