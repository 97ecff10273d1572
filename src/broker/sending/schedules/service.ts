import type { Task } from '../../../base/task.ts';
import { checkPriority } from '../../../client/producing/priority.ts';
import { onTopic } from '../../../protocol/access/actions.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { checkTemplate } from '../../../protocol/message-template.ts';
import { checkNewTopicName, checkUserGroupName } from '../../../protocol/names.ts';
import { checkScheduleName } from '../../../protocol/occurrence.ts';
import {
  type ListedSchedule,
  MAX_RECENT_RUNS,
  type MessageTemplate,
  type ScheduleTiming,
} from '../../../protocol/operations/schedules.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import { Perm } from '../../../protocol/perm.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import { type Answer, checkReady, inSteps } from '../../requests/answers.ts';
import { change } from '../../requests/proposals/changes.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import { awaitedHomeOf } from '../../rescaling/moves/held-schedules.ts';
import { resumeText, strandedMoves } from '../../rescaling/moves/remains.ts';
import type { CommandsIn } from '../../state/command.ts';
import { pendingStepError } from '../delay/clock-wait.ts';
import { type Calendar, NEVER } from './calendar.ts';
import type { Outlook } from './outlook.ts';
import type { SCHEDULE_COMMANDS } from './state/commands.ts';
import type { ScheduleRow } from './state/schedules.ts';
import type { StuckSchedules } from './stuck.ts';

/** A part of the list ends when it has this many schedules, or their definitions have this size. */
const PART_ROWS = 500;
const PART_BYTES = 256 * 1024;
const UPCOMING_TIMES = 5;
/**
 * The latest due time that a moved schedule may bring, far beyond any real one. A calendar throws for a number that is
 * no date, and the schedule could then not be listed.
 */
const MAX_MOVED_DUE_MS = Date.UTC(4000, 0, 1) - 1;

type ScheduleCommand = CommandsIn<typeof SCHEDULE_COMMANDS>;
type ChangeName =
  'scheduleSet' | 'schedulePause' | 'scheduleResume' | 'scheduleRun' | 'scheduleStop' | 'scheduleRemove';

interface Named {
  readonly topic: string;
  readonly name: string;
}

/** For metrics. */
export interface ScheduleSummary {
  readonly active: number;
  readonly paused: number;
  readonly longestOverdueMs: number;
}

/**
 * Handles the requests that set, pause, resume, run, remove and list schedules. Each change is a command, which
 * state/schedules.ts applies. The leader computes the next due time for it, because apply must not use a calendar.
 * runner.ts stores the messages of the schedules.
 */
export class ScheduleService {
  readonly #context: BrokerContext;
  readonly #outlook: Outlook;
  readonly #stuck: StuckSchedules;

  constructor(context: BrokerContext, outlook: Outlook, stuck: StuckSchedules) {
    this.#context = context;
    this.#outlook = outlook;
    this.#stuck = stuck;
  }

  /** Creates or changes a schedule. With `moved`, it takes one over from another broker group, with its progress. */
  set(request: RequestBody<'scheduleSet'>, session: Session): Answer<'scheduleSet'> {
    const { name, moved, topicVersion } = request;
    // The schema gives the fields a fixed order, so equal definitions have equal texts.
    const texts = { timing: JSON.stringify(request.timing), message: JSON.stringify(request.message) };
    if (!this.#mayChange(session, request, texts)) return {};

    return this.#change('scheduleSet', request, (topic, row) => {
      checkNewTopicName(topic.name);
      checkScheduleName(name);
      checkTemplate(request.message);
      const { skipIfUnfinishedIn } = request.timing;
      if (skipIfUnfinishedIn !== undefined) checkUserGroupName(skipIfUnfinishedIn);
      if (moved !== undefined && Math.max(moved.lastDueMs, moved.nextDueMs) > MAX_MOVED_DUE_MS)
        throw new LedgerError(
          'BAD_REQUEST',
          `the due times of the moved schedule ${name} must be ms since 1970, before the year 4000`,
        );
      const { priority = 0, orderingKey } = request.message;
      checkPriority({ topic: topic.name, priority }, topic.priorities, orderingKey !== undefined);
      const isDrained = (topic.perm & ~topic.ownPerm & Perm.write) !== 0;
      if (isDrained && row === undefined)
        throw new LedgerError(
          'QUEUES_CLOSED',
          `broker group ${this.#context.state.brokerName} is drained, and takes no schedule; try again`,
        );
      const definition = { topicId: topic.id, name, ...texts };
      const calendar = this.#calendarOf(definition.timing);
      if (moved === undefined) {
        const set = { ...definition, nextDueMs: this.#nextFromNow(calendar, row) };
        return topicVersion === undefined
          ? { type: 'scheduleSet', ...set }
          : { type: 'scheduleSetBy', ...set, topicVersion };
      }

      const { recentRuns, ...progress } = moved;
      const adopted = { ...definition, ...progress };
      return recentRuns === undefined
        ? { type: 'scheduleAdopt', ...adopted }
        : { type: 'scheduleAdoptWithRuns', ...adopted, recentRuns: recentRuns.slice(-MAX_RECENT_RUNS) };
    });
  }

  /**
   * Workers set their schedules at each start, often without the permission to change them. Such a request succeeds if
   * the schedule already has this definition.
   * @returns false if the request is to succeed without a command
   * @throws LedgerError NO_PERMISSION, NOT_READY
   */
  #mayChange(
    session: Session,
    request: RequestBody<'scheduleSet'>,
    texts: Pick<ScheduleRow, 'timing' | 'message'>,
  ): boolean {
    const { access } = this.#context;
    checkReady(this.#context);

    const row = access.mayRead(session, request.topic) ? this.#find(request) : undefined;
    const isInEffect = request.moved === undefined && row?.timing === texts.timing && row.message === texts.message;
    return access.mayChange(session, 'scheduleSet', onTopic(request.topic, 'Pub'), isInEffect);
  }

  resume(request: Named): Answer<'scheduleResume'> {
    return this.#change('scheduleResume', request, ({ id: topicId }, row) => {
      // Without a row, apply refuses the command, or has it sent again if the schedule was just created and paused.
      const nextDueMs = row === undefined ? NEVER : this.#nextFromNow(this.#calendarOf(row.timing), row);
      return { type: 'scheduleResume', topicId, name: request.name, revision: row?.revision ?? 0, nextDueMs };
    });
  }

  /** Asks for an *extra run*: one message now, outside the calendar. */
  run(request: Named): Answer<'scheduleRun'> {
    return this.#change('scheduleRun', request, (topic) => {
      this.#checkNoStep();
      const obstacle = this.#outlook.obstacle(topic);
      if (obstacle !== null)
        throw new LedgerError('BAD_REQUEST', `schedule ${request.name} cannot run now: ${obstacle}`);
      return { type: 'scheduleRun', topicId: topic.id, name: request.name };
    });
  }

  /** Pauses a schedule, or stops it for its move to another broker group. */
  halt(type: 'schedulePause' | 'scheduleStop', request: Named): Answer<typeof type> {
    return this.#change(type, request, ({ id }) => ({ type, topicId: id, name: request.name }));
  }

  remove(request: RequestBody<'scheduleRemove'>): Answer<'scheduleRemove'> {
    const { name, isMoved } = request;
    return this.#change('scheduleRemove', request, ({ id }) => ({
      type: 'scheduleRemove',
      topicId: id,
      name,
      isMoved,
    }));
  }

  /** @throws LedgerError BAD_REQUEST */
  #calendarOf(timing: string): Calendar {
    const calendar = this.#outlook.calendarOf(timing);
    if (calendar instanceof LedgerError) throw calendar;
    return calendar;
  }

  /**
   * Refuses a request while log time is about to jump forwards (../delay/clock-wait.ts). After the jump, occurrences
   * from before the request would count as missed, and an extra run as late.
   */
  #checkNoStep(): void {
    const error = pendingStepError(this.#context);
    if (error !== null) throw error;
  }

  #nextFromNow(calendar: Calendar, row: ScheduleRow | undefined): number {
    this.#checkNoStep();
    return calendar.after(Math.max(this.#outlook.nowMs(), row?.lastDueMs ?? NEVER));
  }

  /** @param commandOf throws a LedgerError to refuse the request */
  #change(
    operation: ChangeName,
    request: Named,
    commandOf: (topic: TopicState, row: ScheduleRow | undefined) => ScheduleCommand,
  ): Answer<ChangeName> {
    checkReady(this.#context);
    const subject = { topic: request.topic, schedule: request.name };
    return change({
      command: () => {
        const topic = this.#context.state.topics.named(request.topic);
        return topic === undefined ? 'TOPIC_NOT_FOUND' : commandOf(topic, this.#find(request));
      },
      confirmsRefusal: true,
      logged: ['schedule change', { operation, ...subject }],
      subject,
      cause: (code) => (code === 'TOO_MANY' ? tooManyText(operation, request.name) : undefined),
      response: () => ({}),
    });
  }

  #find({ topic, name }: Named): ScheduleRow | undefined {
    const { schedules, topics } = this.#context.state;
    const found = topics.named(topic);
    return found && schedules.get(found.id, name);
  }

  list(request: RequestBody<'scheduleList'>, session: Session): Answer<'scheduleList'> {
    const { access, leadership, scheduler } = this.#context;
    if (request.topic === '' || request.name === '')
      return scheduler
        .run(this.#part(session, request), { priority: 'request', key: this, signal: leadership.signal })
        .then(
          (part) => inSteps<ResponseBody<'scheduleList'>>(part),
          () => Promise.reject(refusalError(this.#context, 'NOT_LEADER', request)),
        );

    const isVisible = access.seesTopic(session, request.topic);
    if (isVisible) this.#checkVersion(request);
    const row = isVisible ? this.#find(request) : undefined;
    const schedules =
      row === undefined ? [] : [this.#describe(row, UPCOMING_TIMES, access.mayReadUnsent(session, request.topic))];
    return { schedules, hasMore: false };
  }

  /**
   * A client may know a newer record of the topic than this broker group, whose answer could then be outdated.
   * @throws LedgerError NOT_READY until that record has arrived, which gossip brings at the latest
   */
  #checkVersion({ topic, topicVersion = 0 }: RequestBody<'scheduleList'>): void {
    const { brokerName, topics } = this.#context.state;
    if (topicVersion <= (topics.named(topic)?.version ?? topicVersion)) return;
    throw new LedgerError('NOT_READY', `broker group ${brokerName} has missed a change of topic ${topic}; try again`);
  }

  /** One page of the list, in the order of topic and name. */
  *#part(
    session: Session,
    wanted: RequestBody<'scheduleList'>,
  ): Task<{ schedules: ListedSchedule[]; hasMore: boolean }> {
    const { access, scheduler, state } = this.#context;
    const keys: string[] = [];
    const nowMs = this.#outlook.nowMs();
    for (const row of state.schedules.rows()) {
      const topic = this.#outlook.topicOf(row).name;
      const key = `${topic} ${row.name}`;
      const isWanted =
        (wanted.topic === '' || wanted.topic === topic) && (wanted.name === '' || wanted.name === row.name);
      const isOverdue = this.#outlook.overdueMs(row, nowMs) >= (wanted.minOverdueMs ?? 0);
      if (isWanted && isOverdue && key > wanted.after && access.seesTopic(session, topic)) keys.push(key);
      if (scheduler.shouldYield(1)) yield;
    }
    const schedules: ListedSchedule[] = [];
    let sizeBytes = 0;
    for (const key of keys.sort((a, b) => (a < b ? -1 : 1))) {
      if (schedules.length === PART_ROWS || sizeBytes >= PART_BYTES) return { schedules, hasMore: true };
      const [topic = '', name = ''] = key.split(' ');
      const row = this.#find({ topic, name });
      if (row !== undefined)
        schedules.push(this.#describe(row, 1, wanted.isBrief !== true && access.mayReadUnsent(session, topic)));
      if (wanted.isBrief !== true) sizeBytes += row?.message.length ?? 0;
      if (scheduler.shouldYield()) yield;
    }
    return { schedules, hasMore: false };
  }

  #describe(row: ScheduleRow, times: number, withMessage: boolean): ListedSchedule {
    const { name, isPaused, isMoving, lastDueMs, nextDueMs, recentRuns } = row;
    const topic = this.#outlook.topicOf(row);
    const calendar = this.#outlook.calendarOf(row.timing);
    const isBroken = calendar instanceof LedgerError;
    const problem = isBroken
      ? `the leader cannot evaluate it: ${calendar.detail}`
      : (this.#outlook.obstacle(topic) ?? this.#holdText(topic, row) ?? this.#stuck.problemOf(row));
    return {
      topic: topic.name,
      name,
      timing: JSON.parse(row.timing) as ScheduleTiming,
      ...(withMessage && { message: JSON.parse(row.message) as MessageTemplate }),
      isPaused,
      isMoving,
      lastDueMs,
      nextDueMs,
      waitingRuns: row.runsAsked - row.runsStored,
      ...(recentRuns.length > 0 && { recentRuns }),
      overdueMs: this.#outlook.overdueMs(row, this.#outlook.nowMs()),
      ...(problem !== null && { problem }),
      upcomingMs: isPaused || isBroken ? [] : calendar.from(nextDueMs, times),
    };
  }

  /** The problem to show while a hold stops the schedule, because its ordering key has moved; else null. */
  #holdText(topic: TopicState, row: ScheduleRow): string | null {
    const { state } = this.#context;
    const home = awaitedHomeOf(state, topic, row);
    if (home === undefined) return null;
    return `its ordering key has moved to broker group ${home}; ${resumeText(state, topic)}`;
  }

  summary(): ScheduleSummary {
    const nowMs = this.#outlook.nowMs();
    // An interrupted move stops delayed jobs as it stops schedules, so one alert serves both.
    const stranded = strandedMoves(this.#context.state, this.#context.replica.logTimeMs());
    const summary = { active: 0, paused: 0, longestOverdueMs: Math.max(0, ...stranded.map(({ forMs }) => forMs)) };
    for (const row of this.#context.state.schedules.rows()) {
      if (row.isPaused) summary.paused++;
      else if (row.nextDueMs !== NEVER) summary.active++;
      summary.longestOverdueMs = Math.max(summary.longestOverdueMs, this.#outlook.overdueMs(row, nowMs));
    }
    return summary;
  }
}

function tooManyText(operation: ChangeName, name: string): string {
  const { maxSchedules, maxScheduleBytes, maxWaitingRuns } = StateLimits;
  if (operation === 'scheduleRun') return `${maxWaitingRuns} extra runs of schedule ${name} wait to be stored`;
  return `a broker group keeps at most ${maxSchedules} schedules, of ${maxScheduleBytes / 2 ** 20} MiB together: remove some (\`ledgermq schedule list\` shows them)`;
}
