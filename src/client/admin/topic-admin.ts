import type { Clock } from '../../io/clock.ts';
import type { Random } from '../../io/random.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { GroupMark } from '../../protocol/group-mark.ts';
import { awayText } from '../../protocol/names.ts';
import { keyLayoutOf } from '../../protocol/open-places.ts';
import type { GroupQueue } from '../../protocol/operations/groups.ts';
import type { TopicDescription } from '../../protocol/operations/topics.ts';
import { messagesIn } from '../../protocol/operations/topics.ts';
import { Op, type RequestBody, type RequestOp, type Requests, type Responses } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';
import { ADMIN_TIMEOUT_MS, type FailedGroup, type GroupPort, groupsOf } from './every-group.ts';
import { planMoves, prepareMove, type QueueMove } from './queue-moves.ts';
import { homeOf } from './topic-home.ts';
import {
  closedIn,
  type DescribedTopic,
  isDrained,
  type NewTopic,
  newestRecord,
  openedBy,
  planCreate,
  planDelete,
  planDrain,
  planOpen,
  planRemove,
  planUpdate,
  type TopicChange,
} from './topic-plan.ts';
import { assertSealable, commitSealed, type SealOptions } from './topic-seal.ts';
import { redivideLimits, TopicSpread } from './topic-spread.ts';

/** Access to the broker groups for changes to topics. */
export interface TopicPort extends GroupPort {
  readonly clock: Clock;
  readonly random: Random;
  /** Whether no replica of the group is known any more: it was stopped for good or is completely down. New topics get no queues there. */
  isGone?(brokerName: string): boolean;
  sleep(delayMs: number): Promise<void>;
}

/** @param groups access to the broker groups, if it is not the usual one */
export function topicsOf(core: ClientCore, groups: GroupPort = groupsOf(core)): TopicAdmin {
  return new TopicAdmin(topicPortOf(core, groups));
}

export function topicPortOf(core: ClientCore, groups: GroupPort): TopicPort {
  return {
    clock: core.io.clock,
    random: core.io.random,
    brokerNames: async () => (await core.router.findBrokers(ADMIN_TIMEOUT_MS)).map(({ brokerName }) => brokerName),
    isGone: (brokerName) => [...core.router.brokers].find((broker) => broker.brokerName === brokerName)?.replicas.length === 0,
    askLeader: groups.askLeader,
    sleep: (delayMs) => core.sleep(delayMs),
  };
}

/** The outcome of a change at one broker group; `error` null = it was applied. */
export interface GroupResult {
  readonly brokerName: string;
  readonly error: LedgerError | null;
}
export interface TopicOutcome {
  readonly record: RequestBody<'topicPut'>;
  readonly groups: readonly GroupResult[];
  /** Set if the topic was changed, but its settings have not followed it. */
  readonly warning?: string;
  /** After a sealed change: connected producers whose keys may have lost their order. */
  readonly unversioned?: readonly string[];
}

/** What the broker groups say about topics. */
interface Described {
  readonly described: DescribedTopic[];
  /** Groups that get no more queues. */
  readonly closed: ReadonlyMap<string, GroupMark>;
  /** Groups that cannot change the type of a topic. */
  readonly keepType: readonly string[];
  /** Includes those in `away`. */
  readonly failed: readonly FailedGroup[];
  /** For a single topic that no group has described: its groups that have not answered. */
  readonly away: readonly string[];
}

/** Returns the new record of a topic for a change of one broker group; null: the topic does not change. */
type GroupPlan = (topic: string, described: readonly TopicDescription[], brokerName: string) => RequestBody<'topicPut'> | null;

export const awayError = (topic: string, away: readonly string[]): LedgerError => new LedgerError('NO_ROUTE', awayText(topic, away));

const isTaken = ({ error }: GroupResult): boolean => error?.code === 'TOPIC_CONFLICT';

/** Short, so that a group without a leader does not delay the answers of the others. */
const LIST_TIMEOUT_MS = 5_000;
const IN_ORDER: SealOptions = { purpose: 'order' };
const PUT_TIMEOUT_MS = 15_000;
const AGAIN_MS = 200;
/** Time for the first leader of a new broker group to raise its feature level. */
const RAISE_MS = 3_000;
/** Maximum number of reasons in one error message. */
const MAX_NAMED = 8;

/**
 * Returns a random id that distinguishes topics of the same name. It has 32 bits, although records allow 53: clients of feature
 * level 1 cannot read more.
 */
function newIncarnation(random: Random): number {
  return random.u32() || 1;
}

/**
 * Changes topics on all broker groups, without a coordinator. The complete record is sent to the leader of each group in the placement. It
 * is idempotent, and a group that is down gets it from the others when it is back. So each change reports its outcome for every group and
 * is safe to repeat.
 */
export class TopicAdmin {
  readonly #port: TopicPort;

  constructor(port: TopicPort) {
    this.#port = port;
  }

  /**
   * @param where the broker groups of a new topic: named ones, all that are not drained, or the one of those in which a job queue lives
   * @throws LedgerError TOPIC_EXISTS, TOPIC_CONFLICT, BAD_NAME, NO_ROUTE, QUEUES_CLOSED
   */
  async create(topic: string, wanted: NewTopic, where: readonly string[] | 'all' | 'home' = 'all'): Promise<TopicOutcome> {
    const { described, closed, failed, away } = await this.described([topic]);
    // Brokers refuse it with the same code, which programs take for "exists already".
    if (away.length > 0) throw new LedgerError('TOPIC_CONFLICT', awayText(topic, away));
    const isNamed = typeof where !== 'string';
    const open = isNamed ? where : await this.#openGroups(closed);
    assertOpen(open, closed);
    const groups = where === 'home' ? [homeOf(topic, open)] : open;
    const plan = (known: readonly DescribedTopic[]): RequestBody<'topicPut'> =>
      planCreate(topic, known, wanted, groups, newIncarnation(this.#port.random), isNamed);
    const record = plan(described);
    if (described.length === 0 && record.priorities !== undefined) await this.#assertKnowPriorities(topic, groups);
    const outcome = await this.put(record, described, failed.length === 0 && described.length === 0);
    if (described.length > 0 || !outcome.groups.some(isTaken)) return outcome;
    // Another client has created the topic at the same time.
    const now = await this.describe([topic]);
    return now.length === 0 ? outcome : this.put(plan(now), now);
  }

  async #openGroups(closed: ReadonlyMap<string, GroupMark>): Promise<string[]> {
    return (await this.#port.brokerNames()).filter((brokerName) => !closed.has(brokerName) && this.#port.isGone?.(brokerName) !== true);
  }

  /**
   * An earlier release would create the topic without priorities. Groups without queues of it must know them, too: their brokers answer
   * route requests. Only those without a leader are passed over.
   * @param placed groups that get queues
   * @throws LedgerError FEATURE_LEVEL, or the error of a group in `placed`
   */
  async #assertKnowPriorities(topic: string, placed: readonly string[]): Promise<void> {
    const endMs = this.#port.clock.monotonicMs() + RAISE_MS;
    const check = async (brokerName: string): Promise<void> => {
      const answer = await this.#port.askLeader(brokerName, Op.topicList, { topics: [topic] }, LIST_TIMEOUT_MS).catch((error: unknown) => {
        if (placed.includes(brokerName)) throw error;
      });
      // Types can change from the same feature level on.
      if (answer === undefined || answer.body.changesType === true) return;
      if (this.#port.clock.monotonicMs() >= endMs)
        throw new LedgerError(
          'FEATURE_LEVEL',
          `priorities need feature level 8 in every broker group: finish the upgrade of ${brokerName}, then try again`,
        );
      await this.#port.sleep(AGAIN_MS);
      await check(brokerName);
    };
    await Promise.all((await this.#port.brokerNames()).map(check));
  }

  /** @param brokerNames broker groups to change, including new ones for the topic; default: all that have it */
  async update(topic: string, change: TopicChange, brokerNames?: readonly string[], keepsOrder = false): Promise<TopicOutcome> {
    const { described, closed, keepType, away } = await this.described([topic]);
    if (away.length > 0) throw awayError(topic, away);
    if (brokerNames !== undefined) assertOpen(brokerNames, closed);
    if (change.messageType !== undefined) assertTypeChanges(described, change.messageType, keepType);
    const record = planUpdate(topic, described, change, brokerNames);
    if (brokerNames !== undefined && record.priorities !== undefined) await this.#assertKnowPriorities(topic, brokerNames);
    const known = newestRecord(topic, described);
    const opened = openedBy(record, known);
    if (keepsOrder && keyLayoutOf(record.placement) !== keyLayoutOf(known.placement)) return this.#updateInOrder(record, described, opened);
    return opened.length === 0 ? this.put(record, described) : this.#spread(record, described, opened);
  }

  /** Further broker groups get closed queues first. A seal holds back only the consumer groups that have offsets there. */
  async #updateInOrder(
    record: RequestBody<'topicPut'>,
    described: readonly DescribedTopic[],
    opened: readonly string[],
  ): Promise<TopicOutcome> {
    if (opened.length === 0) return this.putSealed(record, described, IN_ORDER);
    await assertSealable(this.#port, record);
    const known = newestRecord(record.topic, described);
    const kept = known.placement.filter(({ brokerName }) => !opened.includes(brokerName));
    const sources = kept.map(({ brokerName }) => brokerName);
    const [spread] = (await TopicSpread.read(this.#port, [record], sources)) as [TopicSpread];

    const placement = record.placement.map((place) => kept.find(({ brokerName }) => brokerName === place.brokerName) ?? place);
    assertApplied(await this.put(closedIn({ ...known, version: record.version, placement }, opened), described));
    await spread.copyTo(opened);
    return this.putSealed({ ...record, version: record.version + 1 }, described, IN_ORDER);
  }

  /**
   * Like put(), but each key keeps its order. All broker groups of the record must have the one before it.
   * @throws LedgerError FEATURE_LEVEL, or any error that has kept the first group from committing the change
   */
  async putSealed(record: RequestBody<'topicPut'>, described: readonly DescribedTopic[], options: SealOptions): Promise<TopicOutcome> {
    const unversioned = await commitSealed(this.#port, record, options);
    return { ...(await this.put(record, described)), unversioned };
  }

  /**
   * The queues in `opened` take sends only once the topic's settings are in effect there. If this is interrupted, they stay closed, and the
   * same change continues it.
   */
  async #spread(record: RequestBody<'topicPut'>, described: readonly DescribedTopic[], opened: readonly string[]): Promise<TopicOutcome> {
    const sources = described.map(({ describedBy }) => describedBy).filter((brokerName) => !opened.includes(brokerName));
    let next = record;
    try {
      const [spread] = (await TopicSpread.read(this.#port, [record], sources)) as [TopicSpread];
      if (spread.isEmpty) return await this.put(record, described);
      const closed = await this.put(closedIn(record, opened), described);
      if (closed.groups.some(({ error }) => error !== null)) return closed;
      next = { ...record, version: record.version + 1 };
      await spread.copyTo(opened);
    } catch (thrown) {
      const { code, detail } = orInternal(thrown);
      const where = opened.join(', ');
      if (code !== 'NO_PERMISSION')
        throw new LedgerError(code, `${record.topic} takes no sends in ${where} until its settings are there: ${detail}`);
      // The permission for a topic is enough to give it queues.
      const warning = `${record.topic} has queues in ${where}, but its settings and its groups' offsets were not all copied there: ${detail}. An administrator finds missing settings with 'ledgermq cluster check'`;
      return { ...(await this.put(next, described)), warning };
    }
    return this.put(next, await this.describe([record.topic]));
  }

  async delete(topic: string): Promise<TopicOutcome[]> {
    const described = await this.describe([topic]);
    const outcomes: TopicOutcome[] = [];
    for (const record of planDelete(topic, described)) outcomes.push(await this.put(record, described));
    return outcomes;
  }

  /**
   * Stops writes to all topics on a broker group. Topics that are created later get no queues there; the existing queues are read until
   * they are empty. A job queue that lives there gets another group. Safe to repeat.
   */
  async drain(brokerName: string, keepsOrder = false): Promise<TopicOutcome[]> {
    // Plan first, to report a topic that cannot leave the group before the group is marked: from then on, new topics avoid it.
    const { described, closed, failed } = await this.described([]);
    const isTarget = (name: string): boolean => name !== brokerName && !failed.some((each) => each.brokerName === name);
    const byTopic = Map.groupBy(described, ({ topic }) => topic);
    const moves = await planMoves(this.#port, brokerName, (await this.#openGroups(closed)).filter(isTarget), byTopic);
    for (const { record, to } of moves) {
      byTopic.delete(record.topic);
      if (record.priorities !== undefined) await this.#assertKnowPriorities(record.topic, [to]);
    }
    for (const [topic, ofTopic] of byTopic) planDrain(topic, ofTopic, brokerName);
    await this.#mark(brokerName, 'drained', false);
    const outcomes: TopicOutcome[] = [];
    for (const planned of moves) {
      const outcome = await this.#move(planned);
      outcomes.push(outcome);
      if (outcome.groups.some(({ error }) => error !== null)) return outcomes;
    }
    outcomes.push(...(await this.#changeAll(brokerName, planDrain, keepsOrder)));
    const closedHere = (await this.describe([])).filter((topic) => topic.describedBy === brokerName);
    if (failed.length === 0) await redivideLimits(this.#port, closedHere);
    return outcomes;
  }

  /** The queue takes jobs throughout: in the old broker group until the new one is prepared. */
  async #move(move: QueueMove): Promise<TopicOutcome> {
    const { from, to, record, described } = move;
    const closed = await this.put(closedIn(record, [to]), described);
    if (closed.groups.some(({ error }) => error !== null)) return closed;
    await prepareMove(this.#port, move);
    return this.put(closedIn({ ...record, version: record.version + 1 }, [from]), described);
  }

  /** Undoes a drain: all topics that still have queues on the broker group can be written there again. */
  async open(brokerName: string, keepsOrder = false): Promise<TopicOutcome[]> {
    await this.#mark(brokerName, 'open', false);
    const reopened = (await this.#planAll(brokerName, planOpen)).map(({ record }) => ({ ...record, describedBy: brokerName }));
    await redivideLimits(this.#port, reopened);
    return this.#changeAll(brokerName, planOpen, keepsOrder);
  }

  async #mark(brokerName: string, mark: GroupMark, forced: boolean): Promise<void> {
    try {
      await this.#port.askLeader(brokerName, Op.groupMark, { mark, forced }, PUT_TIMEOUT_MS);
    } catch (error) {
      // A group of an earlier feature level has no mark of its own, only those of its topics.
      if (orInternal(error).code !== 'FEATURE_LEVEL') throw error;
    }
  }

  /**
   * Removes a drained broker group from all topics, with the messages that its queues still have. Safe to repeat.
   * @param force also if some consumer group has not consumed all messages, or if no group has read them
   * @throws LedgerError BAD_REQUEST if the group is not drained, or has such messages
   */
  async remove(brokerName: string, force: boolean): Promise<TopicOutcome[]> {
    if (force) await this.drain(brokerName);
    else {
      const left = await this.#leftOn(brokerName);
      if (left.length > 0) throw new LedgerError('BAD_REQUEST', `broker group ${brokerName} is not empty: ${left.join('; ')}`);
    }
    await this.#mark(brokerName, 'removed', force);
    const outcomes = await this.#changeAll(brokerName, planRemove);
    if (outcomes.every(({ groups }) => groups.every(({ error }) => error === null)))
      await redivideLimits(this.#port, await this.describe([]));
    return outcomes;
  }

  /** Returns the reasons why a broker group cannot be removed, as text. */
  async #leftOn(brokerName: string): Promise<string[]> {
    const ask = async <O extends RequestOp>(op: O, body: Requests[O]): Promise<Responses[O]> =>
      (await this.#port.askLeader(brokerName, op, body, PUT_TIMEOUT_MS)).body;
    const { topics } = await ask(Op.topicList, { topics: [] });
    const open = topics.filter((topic) => !isDrained(topic, brokerName));
    if (open.length > 0) return open.slice(0, MAX_NAMED).map(({ topic }) => `${topic} still takes messages there, drain it first`);
    // Retries are stored as delayed messages. A cancelled message counts until its delivery time, since its batch may have others.
    const countWaiting = async (): Promise<number> => {
      const { levels, timers } = await ask(Op.delayList, { maxBuckets: 0 });
      return levels.reduce((sum, { pending }) => sum + pending, timers);
    };
    // Before and after the lags: a message that becomes due or fails meanwhile would be in neither answer.
    const waitedBefore = await countWaiting();
    const { groups } = await ask(Op.groupList, {});
    const left: string[] = [];
    const read = new Set<string>();
    for (const { group, lag } of groups) {
      const { queues } = await ask(Op.groupDescribe, { group });
      for (const { topic } of queues) read.add(topic);
      const messages = lag + countUnbegun(queues, topics);
      if (messages > 0) left.push(`group ${group} has ${messages} messages to consume`);
    }
    for (const { topic, queues } of topics) {
      const messages = messagesIn(queues);
      if (messages > 0 && !read.has(topic)) left.push(`no consumer group has read the ${messages} messages of ${topic}`);
    }
    const waiting = (await countWaiting()) || waitedBefore;
    if (waiting > 0) left.push(`${waiting} messages wait there for their time, delayed or to be tried again`);
    const { total } = await ask(Op.transactionList, { producerGroup: '', after: -1, limit: 1 });
    if (total > 0) left.push(`${total} messages wait there for the outcome of their transaction`);
    return left.slice(0, MAX_NAMED);
  }

  /** Plans all changes before it applies any, to report a topic that cannot leave the group before others have left it. */
  async #changeAll(brokerName: string, plan: GroupPlan, keepsOrder = false): Promise<TopicOutcome[]> {
    const outcomes: TopicOutcome[] = [];
    for (const { record, described } of await this.#planAll(brokerName, plan))
      outcomes.push(await (keepsOrder ? this.putSealed(record, described, IN_ORDER) : this.put(record, described)));
    return outcomes;
  }

  async #planAll(brokerName: string, plan: GroupPlan): Promise<{ record: RequestBody<'topicPut'>; described: DescribedTopic[] }[]> {
    const byTopic = Map.groupBy(await this.describe([]), ({ topic }) => topic);
    return [...byTopic].flatMap(([topic, described]) => {
      const record = plan(topic, described, brokerName);
      return record === null ? [] : [{ record, described }];
    });
  }

  /**
   * Returns the descriptions of topics by each broker group. Groups without a leader are omitted.
   * @param topics empty: all
   * @throws LedgerError if no group answers; NO_ROUTE for a single topic whose groups do not
   */
  async describe(topics: readonly string[]): Promise<DescribedTopic[]> {
    const { described, away } = await this.described(topics);
    if (away.length > 0) throw awayError(topics.join(), away);
    return described;
  }

  /** Like describe(), with the state of the groups. A topic whose groups are away is no error. */
  async described(topics: readonly string[]): Promise<Described> {
    const brokerNames = await this.#port.brokerNames();
    const answers = await Promise.allSettled(
      brokerNames.map((brokerName) => this.#port.askLeader(brokerName, Op.topicList, { topics }, LIST_TIMEOUT_MS)),
    );
    const failed = answers.flatMap((answer, at) =>
      answer.status === 'rejected' ? { brokerName: brokerNames[at] as string, error: orInternal(answer.reason) } : [],
    );
    if (failed[0] !== undefined && failed.length === answers.length) throw failed[0].error;
    const described = answers.flatMap((answer, at) =>
      answer.status === 'fulfilled' ? answer.value.body.topics.map((topic) => ({ ...topic, describedBy: brokerNames[at] as string })) : [],
    );
    const elsewhere = new Set(answers.flatMap((answer) => (answer.status === 'fulfilled' ? (answer.value.body.elsewhere ?? []) : [])));
    const isSilent = (brokerName: string): boolean => answers[brokerNames.indexOf(brokerName)]?.status !== 'fulfilled';
    const away = described.length === 0 ? [...elsewhere].filter(isSilent) : [];
    for (const brokerName of away.filter((each) => !brokerNames.includes(each)))
      failed.push({ brokerName, error: awayError(topics.join(), [brokerName]) });

    const closed = new Map<string, GroupMark>();
    for (const [at, answer] of answers.entries()) {
      const mark = answer.status === 'fulfilled' ? (answer.value.body.mark ?? 'open') : 'open';
      if (mark !== 'open') closed.set(brokerNames[at] as string, mark);
    }
    const keepType = brokerNames.filter((_, at) => answers[at]?.status === 'fulfilled' && answers[at].value.body.changesType !== true);
    return { described, closed, keepType, failed, away };
  }

  /** Sends a record to every group that it names, and to groups that have to give up the topic. */
  async put(record: RequestBody<'topicPut'>, described: readonly DescribedTopic[], isNew = false): Promise<TopicOutcome> {
    const places = [record, ...described.filter(({ topicId }) => topicId === record.topicId)].flatMap(({ placement }) => placement);
    const names = [...new Set(places.map(({ brokerName }) => brokerName))].sort();
    const alone = names.length === 1;
    // Another client may be creating the name as a job queue. Its group must decide between the two, before any other has the topic.
    if (described.length === 0) names.unshift(...names.splice(names.indexOf(homeOf(record.topic, names)), 1));
    const knowing = new Set(described.filter(({ topicId }) => topicId === record.topicId).map(({ describedBy }) => describedBy));
    const put = (brokerName: string, said: RequestBody<'topicPut'>) =>
      this.#putOne(brokerName, { ...said, known: knowing.has(brokerName) }, alone, isNew);
    const groups: GroupResult[] = [];
    let agreed = record;
    // If the record leaves the replication to the default of the brokers, ask one group for its value first: groups with different defaults
    // would create different records.
    while (agreed.replication === 0 && names.length > 0) {
      const brokerName = names.shift() as string;
      const { error, replication } = await put(brokerName, agreed);
      groups.push({ brokerName, error });
      // The other groups would give the same answer after the same wait. No group has created the topic yet.
      if (record.version === 1 && groups.length === 1 && error?.code === 'TOPIC_CONFLICT') return { record, groups };
      if (error === null) agreed = { ...agreed, replication };
    }
    const others = await Promise.all(names.map(async (brokerName) => ({ brokerName, error: (await put(brokerName, agreed)).error })));
    return { record: agreed, groups: [...groups, ...others].sort((a, b) => (a.brokerName < b.brokerName ? -1 : 1)) };
  }

  async #has(brokerName: string, topic: string): Promise<boolean> {
    const answer = await this.#port.askLeader(brokerName, Op.topicList, { topics: [topic] }, LIST_TIMEOUT_MS).catch(() => null);
    return answer !== null && answer.body.topics.length > 0;
  }

  /** @param isNew no group had the topic a moment ago. If the group has it now, another client was faster, so a retry would be useless */
  async #putOne(
    brokerName: string,
    record: RequestBody<'topicPut'>,
    alone: boolean,
    isNew: boolean,
  ): Promise<{ readonly error: LedgerError | null; readonly replication: number }> {
    const deadlineAt = this.#port.clock.monotonicMs() + PUT_TIMEOUT_MS;
    for (;;) {
      const leftMs = deadlineAt - this.#port.clock.monotonicMs();
      try {
        const { body } = await this.#port.askLeader(brokerName, Op.topicPut, record, Math.max(1, leftMs));
        return { error: null, replication: body.replication };
      } catch (thrown) {
        const error = orInternal(thrown);
        if (error.code === 'FEATURE_LEVEL' && alone) return this.#putBefore(brokerName, record);
        // Retry: the first leader of a new group is about to raise its feature level, or the tombstone of an earlier topic of this name is
        // still on its way.
        const soon = error.code === 'FEATURE_LEVEL' || (error.code === 'TOPIC_CONFLICT' && record.version === 1);
        if (!soon || leftMs <= AGAIN_MS || (isNew && (await this.#has(brokerName, record.topic))))
          return { error, replication: record.replication };
        await this.#port.sleep(AGAIN_MS);
      }
    }
  }

  /**
   * Applies a change to a single group of feature level 1, with the commands of that level. Such a group manages its topics by itself. It
   * stays at that level when its brokers run the first release with `featureLevelAutoRaise=off`.
   */
  async #putBefore(
    brokerName: string,
    record: RequestBody<'topicPut'>,
  ): Promise<{ readonly error: LedgerError | null; readonly replication: number }> {
    const { topic, perm, messageType, replication, placement, deleted, version } = record;
    const queues = placement.find((place) => place.brokerName === brokerName)?.queues ?? 0;
    try {
      if (deleted) await this.#port.askLeader(brokerName, Op.topicDelete, { topic }, PUT_TIMEOUT_MS);
      else if (version === 1) {
        await this.#port.askLeader(brokerName, Op.topicCreate, { topic, queues, perm, messageType, replication }, PUT_TIMEOUT_MS);
      } else await this.#port.askLeader(brokerName, Op.topicUpdate, { topic, queues, perm, replication }, PUT_TIMEOUT_MS);
      return { error: null, replication: replication === 0 ? 2 : replication };
    } catch (error) {
      return { error: orInternal(error), replication };
    }
  }
}

/** @throws LedgerError with the code of the first group that failed; the text names all that did */
export function assertApplied({ record, groups }: TopicOutcome): void {
  const failed = groups.filter(({ error }) => error !== null);
  const [first] = failed;
  if (first?.error == null) return;
  const causes = failed.map(({ error }) => error as LedgerError);
  if (groups.length === 1) throw first.error;
  const detail = failed.map(({ brokerName, error }) => `${brokerName}: ${error?.message}`).join('; ');
  throw new LedgerError(first.error.code, `${record.topic} was not changed on all broker groups; repeat the change: ${detail}`, causes);
}

/**
 * Checked before any group is changed: a group that refuses the type would refuse all later changes of the topic, too.
 * @throws LedgerError FEATURE_LEVEL
 */
function assertTypeChanges(described: readonly DescribedTopic[], type: DescribedTopic['messageType'], keepType: readonly string[]): void {
  const found = described.find(({ describedBy, messageType }) => messageType !== type && keepType.includes(describedBy));
  if (found !== undefined)
    throw new LedgerError(
      'FEATURE_LEVEL',
      `broker group ${found.describedBy} can change the type of ${found.topic} only from feature level 8 on: finish its upgrade, then try again`,
    );
}

/** @throws LedgerError QUEUES_CLOSED */
function assertOpen(brokerNames: readonly string[], closed: ReadonlyMap<string, GroupMark>): void {
  const found = brokerNames.find((brokerName) => closed.has(brokerName));
  if (found !== undefined)
    throw new LedgerError(
      'QUEUES_CLOSED',
      `broker group ${found} is ${closed.get(found)}; to use it again, run 'ledgermq cluster drain ${found} --undo'`,
    );
  if (brokerNames.length === 0)
    throw new LedgerError('QUEUES_CLOSED', "all broker groups are drained; to use one again, run 'ledgermq cluster drain NAME --undo'");
}

/** Messages in the queues that were added to a group's topics while it was stopped. Brokers of earlier releases omit them from its lag. */
function countUnbegun(begun: readonly GroupQueue[], topics: readonly TopicDescription[]): number {
  const byTopic = Map.groupBy(begun, ({ topic }) => topic);
  let messages = 0;
  for (const { topic, queues } of topics.filter((each) => byTopic.has(each.topic))) {
    const ids = new Set(byTopic.get(topic)?.map(({ queueId }) => queueId));
    messages += messagesIn(queues.filter(({ queueId }) => !ids.has(queueId)));
  }
  return messages;
}

function orInternal(error: unknown): LedgerError {
  return error instanceof LedgerError ? error : new LedgerError('INTERNAL', String(error));
}
