import type { Task } from '../../../base/task.ts';
import { ownerOfTopic } from '../../../protocol/names.ts';
import type { BacklogStatus } from '../../../protocol/operations/backlogs.ts';
import {
  type Diagnosis,
  type HandlerError,
  MAX_DIAGNOSED,
  type OpenTransactions,
  type OutOfRoom,
  type Refused,
  type Unfair,
} from '../../../protocol/operations/diagnosis.ts';
import { acksManually } from '../../../protocol/operations/pops.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import { noteHandlerError } from '../../jobs/health/events.ts';
import type { ResultPreserver } from '../../jobs/kept-results/service.ts';
import { resultsStatus } from '../../jobs/kept-results/status.ts';
import { isOutOfRoom } from '../../jobs/pop/by-key/keyed-pops.ts';
import type { ConsumerRegistry } from '../../jobs/pop/consumers/consumer-registry.ts';
import { type Answer, inSteps } from '../../requests/answers.ts';
import type { Session } from '../../requests/session.ts';
import type { GivenUpService } from '../../rescaling/given-up/service.ts';
import { strandedMoves } from '../../rescaling/moves/remains.ts';
import type { TransactionService } from '../../sending/transactions/service.ts';
import { reported } from '../../storage/retention/backlog/old-backlogs.ts';
import { dropsSeenBy } from '../../storage/retention/backlog/service.ts';
import type { Wait } from '../../storage/retention/plan.ts';
import { NEAR_LIMIT, type RetentionService } from '../../storage/retention/service.ts';
import { waitText } from '../../storage/retention/wait-texts.ts';
import { type GroupState, isSelfAssigned } from '../../streams/groups/state/groups.ts';
import { partlyReadTopics } from '../../streams/groups/subscribers.ts';

/** A local transaction may outlast its first check. It counts as unanswered this long after that check. */
const UNANSWERED_MS = 30_000;
/** Throttling is reported once it has lasted this long: a quota that delays one burst works as intended. */
const THROTTLED_MS = 3_000;
/** A drop is reported for this long, unless an operator clears it. */
const RECENT_DROP_MS = 7 * 24 * 3_600_000;

/** The transactions of one producer group in one topic. */
interface Tally {
  open: number;
  /** Open transactions that have had a check, or are overdue. */
  checked: number;
  /** Those that are open UNANSWERED_MS after their first check, or after their start if they hold up others. */
  overdue: number;
  /** Committed messages that wait behind the transactions in `checked`. */
  held: number;
  /** Transactions that were recently rolled back after their last check. */
  discarded: number;
  /** Age of the oldest transaction in `checked`. */
  oldestMs: number;
}

export interface DiagnosisSources {
  readonly transactions: Pick<TransactionService, 'hasProducer'>;
  readonly givenUp: Pick<GivenUpService, 'returned'>;
  readonly retention: Pick<RetentionService, 'expiring' | 'obstacle' | 'erasureObstacle'>;
  readonly resultPreserver: Pick<ResultPreserver, 'quotaBytes'>;
  readonly popConsumers: Pick<ConsumerRegistry, 'groups' | 'of'>;
}

/**
 * Answers the request `diagnose`: what keeps messages from their consumers in this broker group. The dashboard makes
 * its findings from that. The answer is collected from the state and from `Observations`, and has only the topics and
 * groups that the user may see. `protocol/operations/diagnosis.ts` describes each of its fields.
 */
export class DiagnosisService {
  readonly #context: BrokerContext;
  readonly #sources: DiagnosisSources;

  constructor(context: BrokerContext, sources: DiagnosisSources) {
    this.#context = context;
    this.#sources = sources;
  }

  diagnose(session: Session): Answer<'diagnose'> {
    return inSteps(() => this.#diagnosis(session));
  }

  /** Records an error of a handler that a consumer reports. */
  handlerFailed(
    { group, topic, reason, worker }: RequestBody<'groupHandlerError'>,
    session: Session,
  ): Answer<'groupHandlerError'> {
    this.#context.observations.handlerErrors.add(`${group} ${topic}`, {
      group,
      topic,
      reason,
      client: worker ?? session.clientId,
    });
    noteHandlerError(this.#context, group, topic, reason);
    return {};
  }

  *#diagnosis(session: Session): Task<Diagnosis> {
    const { access, observations, replica, scheduler, state } = this.#context;
    const transactions = yield* this.#openTransactions(session);
    const partlyRead = yield* this.#ofSelfAssigned(session, (group) => partlyReadTopics(group, scheduler));
    const unlikeFilters = yield* this.#ofSelfAssigned(session, (group) =>
      observations.memberFilters.unlike(group, scheduler),
    );
    const outOfRoom = yield* this.#outOfRoom(session);
    const unfair = this.#unfair(session);
    const sees = ({ topic }: { readonly topic: string }): boolean =>
      state.topics.named(topic) !== undefined && access.seesTopic(session, topic);
    const stranded = strandedMoves(state, replica.logTimeMs()).filter(sees);
    const returned = this.#sources.givenUp.returned();
    const expiring = this.#sources.retention.expiring();
    const extended = state.topics.all().flatMap((topic) => {
      const retention = expiring === null ? undefined : state.retentions.of(topic);
      return retention === undefined
        ? []
        : [{ topic: topic.name, ageMs: Math.floor(retention.retentionMs * NEAR_LIMIT) }];
    });
    const throttled = observations.throttled
      .current()
      .map(({ last, count, firstMs, lastMs }) => ({ ...last, refused: count, forMs: Math.floor(lastMs - firstMs) }));
    return {
      filters: observations.filters.inUse().filter((use) => sees(use) && access.seesGroup(session, use.group)),
      transactions,
      refusals: this.#refusals(session),
      handlerErrors: this.#handlerErrors(session),
      throttled: throttled.filter((each) => each.forMs >= THROTTLED_MS && sees(each)),
      unacknowledged: this.#unacknowledged(session),
      partlyRead,
      unlikeFilters,
      ...(outOfRoom.length > 0 && { outOfRoom }),
      ...(unfair.length > 0 && { unfair }),
      ...(stranded.length > 0 && { stranded }),
      ...(returned.length > 0 && { returned }),
      ...this.#unreadTopics(session),
      ...(expiring !== null && { expiring }),
      ...this.#retentionWaits(session),
      ...this.#results(),
      ...this.#deaths(session),
      ...this.#lettersOfDeleted(session),
      backlog: this.#backlog(session),
      extended: extended.filter(sees).slice(0, MAX_DIAGNOSED),
    };
  }

  /** Topics that keep their messages because no consumer has read them yet. */
  #unreadTopics(session: Session): Pick<Diagnosis, 'unreadTopics'> {
    const { access, state } = this.#context;
    const unreadTopics = state.retained
      .topics()
      .filter((topic) => state.retentions.of(topic) === undefined && state.readers.awaitsPull(topic))
      .filter(({ name, queues }) => queues.some((queue) => queue.messageCount > 0) && access.seesTopic(session, name))
      .map(({ name }) => name);
    return unreadTopics.length === 0 ? {} : { unreadTopics: unreadTopics.slice(0, MAX_DIAGNOSED) };
  }

  #deaths(session: Session): Pick<Diagnosis, 'deaths'> {
    const { access, clock, observations } = this.#context;
    const deaths = observations.deaths
      .current()
      .filter(({ last }) => access.seesGroup(session, last))
      .map(({ last, firstMs }) => ({ group: last, forMs: Math.floor(clock.monotonicMs() - firstMs) }));
    return deaths.length === 0 ? {} : { deaths };
  }

  /** Dead letters whose consumer group was deleted. */
  #lettersOfDeleted(session: Session): Pick<Diagnosis, 'lettersOfDeleted'> {
    const { access, state } = this.#context;
    const found = state.topics.all().flatMap(({ name }) => {
      const group = ownerOfTopic(name);
      if (group === null || state.groups.named(group) !== undefined || !access.seesGroup(session, group)) return [];
      const letters = state.retries.countDead(group) ?? 0;
      return letters > 0 ? { group, letters } : [];
    });
    return found.length === 0 ? {} : { lettersOfDeleted: found.slice(0, MAX_DIAGNOSED) };
  }

  #results(): Pick<Diagnosis, 'results'> {
    const { replica, state } = this.#context;
    const results = resultsStatus(state, replica.logTimeMs() - RECENT_DROP_MS);
    return { results: { ...results, maxBytes: this.#sources.resultPreserver.quotaBytes } };
  }

  #retentionWaits(session: Session): Pick<Diagnosis, 'retentionWait' | 'erasureWait'> {
    const { obstacle, erasureObstacle } = this.#sources.retention;
    const described = ({ reason, topic = '' }: Wait): NonNullable<Diagnosis['retentionWait']> => {
      const isSeen = topic !== '' && this.#context.access.seesTopic(session, topic);
      return { reason, cause: waitText({ reason, topic: isSeen ? topic : '' }) };
    };

    return {
      ...(obstacle !== null && { retentionWait: described(obstacle) }),
      ...(erasureObstacle !== null && { erasureWait: described(erasureObstacle) }),
    };
  }

  #refusals(session: Session): Refused[] {
    const { access, observations } = this.#context;
    return observations.refusals.rows().flatMap((row) => {
      const { topic, group, user } = row;
      if (access.seesUser(session, user)) return [row];
      const isSeen =
        (topic === '' || access.seesTopic(session, topic)) && (group === '' || access.seesGroup(session, group));
      // The text was written for the refused user, and may name its permissions and its other topics.
      return isSeen && topic + group !== '' ? [{ ...row, user: '', client: '', detail: '' }] : [];
    });
  }

  #handlerErrors(session: Session): HandlerError[] {
    const { access, clock, observations } = this.#context;
    return observations.handlerErrors
      .current()
      .filter(({ last }) => access.mayInspectGroup(session, last.group) && access.seesTopic(session, last.topic))
      .map(({ last, lastMs }) => ({
        ...last,
        // An error often quotes its message.
        reason: access.mayRead(session, last.topic) ? last.reason : '',
        agoMs: Math.floor(clock.monotonicMs() - lastMs),
      }));
  }

  #backlog(session: Session): BacklogStatus {
    const { access, observations, replica, state } = this.#context;
    const { general } = state.backlogPolicies;
    const expiring = this.#sources.retention.expiring(true);
    const sinceMs = replica.logTimeMs() - RECENT_DROP_MS;
    return {
      ...(general !== null && { general }),
      policies: state.backlogPolicies.all().filter(({ topic }) => access.seesTopic(session, topic)),
      ...(expiring !== null && { expiring }),
      old: observations.oldBacklogs
        .filter(({ group }) => access.seesGroup(session, group))
        .map((backlog) => reported(this.#context, backlog)),
      drops: dropsSeenBy(this.#context, session)
        .filter(({ logTimeMs }) => logTimeMs >= sinceMs)
        .slice(0, MAX_DIAGNOSED),
    };
  }

  /** Pop consumers that let more messages expire than they acknowledge. */
  #unacknowledged(session: Session): Diagnosis['unacknowledged'] {
    const { popConsumers } = this.#sources;
    const nowMs = this.#context.clock.monotonicMs();
    const rows = popConsumers.groups().flatMap((group) =>
      popConsumers
        .of(group)
        .filter(({ expired, acknowledged }) => expired > acknowledged && this.#context.access.seesGroup(session, group))
        .map(({ name, kind, expired, expiredMs, acknowledged }) => ({
          group,
          consumer: name,
          isManual: acksManually(kind),
          expired,
          acknowledged,
          forMs: Math.floor(nowMs - expiredMs),
        })),
    );
    return rows.slice(0, MAX_DIAGNOSED);
  }

  #unfair(session: Session): Unfair[] {
    const { access, clock, observations, state } = this.#context;
    const isFair = ({ group, topic }: Unfair): boolean =>
      state.controls.of(group)?.limits.get(topic)?.limit.perKey !== undefined;
    const rows = observations.unfair
      .current()
      .map(({ last, firstMs }) => ({ ...last, forMs: Math.floor(clock.monotonicMs() - firstMs) }));
    return rows.filter(
      (row) => isFair(row) && access.seesGroup(session, row.group) && access.seesTopic(session, row.topic),
    );
  }

  /** Fair groups with queues that have more waiting messages or keys than the leader can track. */
  *#outOfRoom(session: Session): Task<OutOfRoom[]> {
    const { access, scheduler, state } = this.#context;
    const rows: OutOfRoom[] = [];
    for (const group of state.controls.groups()) {
      for (const [topic, { limit }] of state.controls.of(group)?.limits ?? []) {
        if (limit.perKey === undefined || !access.seesGroup(session, group) || !access.seesTopic(session, topic))
          continue;
        const full = (state.topics.named(topic)?.queues ?? []).filter((queue) => {
          const popped = state.pop.queue(group, queue.topic.id, queue.queueId);
          return popped !== undefined && isOutOfRoom(queue, popped, state.pop.room);
        });
        if (full.length > 0) rows.push({ group, topic, queues: full.length });
        if (scheduler.shouldYield()) yield;
      }
    }
    return rows.slice(0, MAX_DIAGNOSED);
  }

  /** For each self-assigned group, the first row about a topic that the user sees. */
  *#ofSelfAssigned<Row extends { readonly topic: string }>(
    session: Session,
    rowsOf: (group: GroupState) => Task<Row[]>,
  ): Task<Row[]> {
    const { access, scheduler, state } = this.#context;
    const rows: Row[] = [];
    for (const group of state.groups.all()) {
      if (scheduler.shouldYield(1)) yield;
      if (!isSelfAssigned(group) || !access.mayInspectGroup(session, group.name)) continue;
      const all = yield* rowsOf(group);
      const row = all.find(({ topic }) => state.topics.named(topic) !== undefined && access.seesTopic(session, topic));
      if (row !== undefined && rows.push(row) === MAX_DIAGNOSED) break;
    }
    return rows;
  }

  *#openTransactions(session: Session): Task<OpenTransactions[]> {
    const { access, scheduler, state } = this.#context;
    const rows: OpenTransactions[] = [];
    for (const [topicId, groups] of yield* this.#tallies()) {
      const topic = state.topics.withId(topicId)?.name;
      if (topic === undefined || !access.seesTopic(session, topic)) continue;
      for (const [producerGroup, { open, checked, overdue, held, discarded, oldestMs }] of groups) {
        const hasProducer = this.#sources.transactions.hasProducer(producerGroup, topic);
        const unanswered = hasProducer ? overdue : checked;
        rows.push({
          topic,
          producerGroup,
          open,
          unanswered,
          discarded,
          hasProducer,
          ...(held > 0 && { held }),
          ...(unanswered > 0 && { oldestMs }),
        });
        if (scheduler.shouldYield()) yield;
      }
    }
    const isTroubled = ({ unanswered, discarded }: OpenTransactions): boolean => unanswered + discarded > 0;
    return [...rows.filter(isTroubled), ...rows.filter((row) => !isTroubled(row))].slice(0, MAX_DIAGNOSED);
  }

  /** @returns by topic id, then by producer group */
  *#tallies(): Task<Map<number, Map<string, Tally>>> {
    const { observations, replica, scheduler, state } = this.#context;
    const tallies = new Map<number, Map<string, Tally>>();
    const tallyOf = ({
      topicId,
      producerGroup,
    }: {
      readonly topicId: number;
      readonly producerGroup: string;
    }): Tally => {
      const groups = tallies.get(topicId) ?? new Map<string, Tally>();
      const tally = groups.get(producerGroup) ?? {
        open: 0,
        checked: 0,
        overdue: 0,
        held: 0,
        discarded: 0,
        oldestMs: 0,
      };
      tallies.set(topicId, groups.set(producerGroup, tally));
      return tally;
    };
    for (const { last, count } of observations.discarded.current()) tallyOf(last).discarded = count;
    const intervalMs = state.setting('transactionCheckIntervalMs');
    const nowMs = replica.logTimeMs();
    const { waitlists } = state.transactions;
    // A copy, because producers could add transactions as fast as a paused loop passes over them.
    for (const half of [...state.transactions.halfMessages.all()]) {
      const tally = tallyOf(half);
      tally.open++;
      if (scheduler.shouldYield(1)) yield;
      if (half.isHeld === true) continue;

      // A transaction that holds up others counts as unanswered from its start, however late its first check is.
      const held = waitlists.heldUpBy(half);
      const missedMs = held > 0 ? half.storedMs : half.nextCheckMs - half.checks * intervalMs;
      const isOverdue = (half.checks > 0 || held > 0) && nowMs - missedMs >= UNANSWERED_MS;
      if (half.checks === 0 && !isOverdue) continue;

      tally.checked++;
      tally.held += held;
      tally.oldestMs = Math.max(tally.oldestMs, Math.floor(nowMs - half.storedMs));
      if (isOverdue) tally.overdue++;
    }
    return tallies;
  }
}
