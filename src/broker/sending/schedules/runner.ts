import type { Task } from '../../../base/task.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { Occurrence } from '../../../protocol/occurrence.ts';
import type { MessageTemplate, ScheduleTiming } from '../../../protocol/operations/schedules.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { waitsForKey } from '../../rescaling/moves/held-schedules.ts';
import { proposeGuarded } from '../produce/state/guards.ts';
import { NEVER } from './calendar.ts';
import { occurrenceBatch, queueOf } from './occurrence-batch.ts';
import type { Outlook } from './outlook.ts';
import { type HasEnded, Overlaps } from './overlaps.ts';
import { hasRunToStore, isRunning, type ScheduleRow } from './state/schedules.ts';

/** A round ends when it has proposed this much, so that a long catch-up leaves room in the log for producers. */
const ROUND_ENTRIES = 2_000;
const ROUND_BYTES = 2 * 1024 * 1024;
/** Skips are commands, and must leave room among those in flight for the requests of clients. */
const ROUND_SKIPS = 200;
/** Each round reads all rows, so rounds that have no backlog keep this distance. */
const MIN_SLEEP_MS = 10;
/**
 * The runner looks at least this often: clocks can jump, and an obstacle such as full disks can end without an entry.
 */
const MAX_SLEEP_MS = 1_000;
/** Wait after the log has refused an entry. */
const RETRY_MS = 100;

/** What a round has proposed. */
interface Round {
  entries: number;
  sizeBytes: number;
  skips: number;
  /** The log has refused an entry. */
  isRefused: boolean;
}

const hasRoom = ({ entries, sizeBytes, skips, isRefused }: Round): boolean =>
  !isRefused && entries < ROUND_ENTRIES && sizeBytes < ROUND_BYTES && skips < ROUND_SKIPS;

/**
 * Stores the messages of due schedules, on the leader. It works in rounds: find the due rows, propose their messages,
 * and wait until these are applied. So it remembers nothing about single schedules, and a new leader continues from the
 * state alone.
 *
 * A row may change while its messages are on their way. The guard (state/guard.ts) drops them then, and the next round
 * reads the new row. The guard also drops an occurrence that two leaders have proposed, so each is stored once.
 */
export class ScheduleRunner implements Lifecycle, Deadline {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #outlook: Outlook;
  readonly #overlaps: Overlaps;
  #isInRound = false;
  /** The index of the last round's last batch, until that is applied; else 0. */
  #awaitedIndex = 0;
  /** The number of the last round's skips that are not applied yet. */
  #awaitedSkips = 0;
  /** Schedules.changes when the last round began. */
  #seenChanges = 0;
  readonly awaitsLogTime = true;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands, outlook: Outlook, hasEnded: HasEnded) {
    this.#context = context;
    this.#commands = commands;
    this.#outlook = outlook;
    this.#overlaps = new Overlaps(hasEnded, () => {
      if (context.leadership.ready) this.#wakeWithin(MIN_SLEEP_MS);
    });
  }

  becameReady(): void {
    this.due();
  }

  afterApply(): void {
    const { leadership, state } = this.#context;
    if (!leadership.ready || this.#isInRound) return;

    if (this.#awaitedIndex > 0) {
      if (state.appliedIndex < this.#awaitedIndex) return;
      this.#awaitedIndex = 0;
    } else if (state.schedules.changes === this.#seenChanges) {
      return;
    }

    this.#seenChanges = state.schedules.changes;
    this.#wakeWithin(MIN_SLEEP_MS);
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#isInRound = false;
    this.#awaitedIndex = 0;
    this.#overlaps.clear();
  }

  close(): void {
    this.leadershipLost();
  }

  /** Begins a round, unless the last one is not applied yet: its end wakes the runner again. */
  due(): void {
    const { leadership, scheduler, state } = this.#context;
    const isBusy = this.#isInRound || this.#awaitedIndex > 0 || this.#awaitedSkips > 0;
    if (!leadership.ready || isBusy || state.schedules.size === 0) return;

    this.#isInRound = true;
    this.#seenChanges = state.schedules.changes;
    scheduler.spawn(this.#round(), { priority: 'request', key: this, signal: leadership.signal });
  }

  #wakeWithin(delayMs: number): void {
    const { clock, deadlines } = this.#context;
    if (this.slot < 0 || this.dueMs > clock.monotonicMs() + delayMs) deadlines.set(this, delayMs);
  }

  *#round(): Task {
    const { scheduler, state } = this.#context;
    const nowMs = this.#outlook.nowMs();

    const due: ScheduleRow[] = [];
    let wakeMs = nowMs + MAX_SLEEP_MS;
    for (const row of state.schedules.rows()) {
      if (hasRunToStore(row) || (isRunning(row) && row.nextDueMs <= nowMs)) due.push(row);
      else if (isRunning(row)) wakeMs = Math.min(wakeMs, row.nextDueMs);
    }
    // Longest overdue first, so that frequent schedules cannot fill every round.
    due.sort((a, b) => a.nextDueMs - b.nextDueMs);

    const round: Round = { entries: 0, sizeBytes: 0, skips: 0, isRefused: false };
    for (const row of due) {
      if (!hasRoom(round)) break;
      yield* this.#serve(row, round);
      if (scheduler.shouldYield()) yield;
    }

    this.#isInRound = false;
    if (round.isRefused) this.#wakeWithin(RETRY_MS);
    else this.#wakeWithin(Math.max(MIN_SLEEP_MS, wakeMs - this.#outlook.nowMs()));

    // Entries may have been applied while the round paused.
    this.afterApply();
  }

  /** Proposes the due occurrences and the extra runs of one schedule, unless its topic cannot take them now. */
  *#serve(row: ScheduleRow, round: Round): Task {
    const { metrics, replica, scheduler, state } = this.#context;
    const topic = state.topics.withId(row.topicId);
    if (topic === undefined || this.#outlook.obstacle(topic) !== null || waitsForKey(state, topic, row)) return;

    const template = JSON.parse(row.message) as MessageTemplate;
    const { version } = topic;
    const queueId = queueOf(topic, state.brokerName, row.name, template);
    const nowMs = this.#outlook.nowMs();
    const due = yield* this.#dueOccurrences(topic, row, nowMs, round);

    for (const occurrence of [...due, ...extraRuns(row, nowMs)]) {
      // While this task has yielded, the topic's keys may have begun to move, so `queueId` may be wrong.
      if (topic.version !== version || waitsForKey(state, topic, row)) return;

      const batch = occurrenceBatch(topic, template, occurrence);
      const index = proposeGuarded(replica, topic.id, queueId, batch);
      // Later occurrences must not overtake a refused one: the guard would treat the refused one as skipped.
      if (typeof index === 'string') {
        round.isRefused = true;
        return;
      }

      this.#awaitedIndex = index;
      round.entries++;
      round.sizeBytes += batch.length;
      metrics.messagesIn(topic.name, 1, batch.length);

      if (round.sizeBytes >= ROUND_BYTES) return;
      if (scheduler.shouldYield()) yield;
    }
  }

  /**
   * The occurrences to store now, oldest first. If the policy for missed occurrences drops all, or the schedule's last
   * job is unfinished, it proposes a `scheduleSkip` instead.
   */
  *#dueOccurrences(topic: TopicState, row: ScheduleRow, nowMs: number, round: Round): Task<Occurrence[]> {
    const { topicId, name, revision, lastDueMs } = row;
    if (!isRunning(row) || row.nextDueMs > nowMs) return [];

    const calendar = this.#outlook.calendarOf(row.timing);
    if (calendar instanceof LedgerError) return [];

    const { skipIfUnfinishedIn: group } = JSON.parse(row.timing) as ScheduleTiming;
    const isUnfinished = group !== undefined && this.#overlaps.isUnfinished(topic, row, group);
    if (isUnfinished === null) return [];

    const { duesMs: allMs, nextDueMs } = yield* calendar.due(row.nextDueMs, nowMs, this.#context.scheduler);
    // After a change of the timing, while the clocks went back, due times may lie before the last stored occurrence.
    const laterMs = allMs.filter((dueMs) => dueMs > lastDueMs);
    // With `skipIfUnfinishedIn`, only the latest is stored: several missed occurrences would overlap each other.
    const candidatesMs = group === undefined ? laterMs : laterMs.slice(-1);
    const duesMs = isUnfinished ? [] : candidatesMs;

    if (isUnfinished) {
      this.#context.metrics.event('schedule skip', {
        topic: topic.name,
        schedule: name,
        group,
        reason: 'its last job is unfinished',
      });
    }

    if (duesMs.length === 0) {
      round.skips++;
      this.#awaitedSkips++;
      this.#commands.propose({ type: 'scheduleSkip', topicId, name, revision, nextDueMs }, (error) => {
        this.#awaitedSkips--;
        if (this.#context.leadership.ready) this.#wakeWithin(error === null ? MIN_SLEEP_MS : RETRY_MS);
      });
    }

    return duesMs.map((dueMs, i) => ({
      name,
      revision,
      dueMs,
      previousDueMs: duesMs[i - 1] ?? lastDueMs,
      nextDueMs: duesMs[i + 1] ?? nextDueMs,
      extraRun: 0,
    }));
  }
}

/** The runs that users have asked for outside the calendar (`schedule run`), and that are not stored yet. */
function extraRuns({ name, revision, lastDueMs, runsAsked, runsStored }: ScheduleRow, nowMs: number): Occurrence[] {
  const run = { name, revision, dueMs: nowMs, previousDueMs: lastDueMs, nextDueMs: NEVER };
  return Array.from({ length: runsAsked - runsStored }, (_, i) => ({ ...run, extraRun: runsStored + 1 + i }));
}
