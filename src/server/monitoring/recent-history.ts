import type { Task } from '../../base/task.ts';
import type { HistorySource } from '../../broker/ports.ts';
import type { BrokerStateMachine } from '../../broker/state/state-machine.ts';
import { groupLag } from '../../broker/streams/groups/describe.ts';
import type { GroupState } from '../../broker/streams/groups/state/groups.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import type { Io } from '../../io/io.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import { HISTORY_STEP_MS, HISTORY_VALUES, type HistoryResponse } from '../../protocol/operations/history.ts';
import type { ServerView } from '../server-view.ts';
import type { BrokerCounters } from './broker-counters.ts';
import { Progress } from './flows.ts';
import { RecentPace } from './recent-pace.ts';
import { RecentSends } from './recent-sends.ts';
import { Series } from './series.ts';

/** 1 KB each. Further topics and groups have no history. */
const MAX_SERIES = 5_000;
/** Further groups have no pace. */
const MAX_PACES = 2_000;

/**
 * The last hour of this replica, for the dashboard: it shows since when a group is behind, also when nobody was
 * looking. Every replica notes what it has applied, so that the history survives a change of the leader. Only the times
 * of jobs and their retries are those that it has seen as the leader.
 */
export class RecentHistory implements HistorySource {
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  readonly #sends: RecentSends;
  readonly #series = new Map<string, Series>();
  readonly #jobs: BrokerCounters['jobs'];
  #paces = new Map<string, RecentPace>();
  /** Messages that were ever stored in each topic, at the last step. */
  #stored = new Map<number, number>();
  #storedAt = 0;
  #timer: Timer | null = null;
  #isClosed = false;

  constructor(
    { clock, scheduler }: Pick<Io, 'clock' | 'scheduler'>,
    { sendMs, jobs }: Pick<BrokerCounters, 'sendMs' | 'jobs'>,
  ) {
    this.#clock = clock;
    this.#scheduler = scheduler;
    this.#sends = new RecentSends(sendMs);
    this.#jobs = jobs;
  }

  start(view: Pick<ServerView, 'state' | 'stateMachine'>): void {
    if (this.#isClosed) return;
    // The middle of the next step: a timer that is early or late by a moment must not hit the step before or behind it.
    const delayMs = 1.5 * HISTORY_STEP_MS - (this.#clock.wallMs() % HISTORY_STEP_MS);
    this.#timer = this.#clock.setTimer(delayMs, () => {
      const noted =
        view.state === 'running' && view.stateMachine !== null ? this.note(view.stateMachine) : Promise.resolve();
      void noted.then(() => this.start(view));
    });
  }

  close(): void {
    this.#isClosed = true;
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
  }

  read({
    group,
    topic,
  }: {
    readonly group?: string | undefined;
    readonly topic?: string | undefined;
  }): HistoryResponse {
    const name = seriesName(group, topic);
    const step = Math.floor(this.#clock.wallMs() / HISTORY_STEP_MS);
    const values = this.#series.get(name)?.upTo(step) ?? [];
    if (group === undefined) return { step, values, ...(name === 'all' && { sends: this.#sends.read() }) };
    return { step, values, pace: (this.#paces.get(group) ?? new RecentPace()).read(step, this.#jobs.get(group)) };
  }

  /** Notes the present values, in several turns of the event loop if there are many. */
  note(state: BrokerStateMachine): Promise<void> {
    return this.#scheduler.run(this.#note(state), { priority: 'monitoring' });
  }

  *#note(state: BrokerStateMachine): Task {
    const step = Math.floor(this.#clock.wallMs() / HISTORY_STEP_MS);
    const now = this.#clock.monotonicMs();
    const seconds = (now - this.#storedAt) / 1_000;
    this.#sends.note();
    const before = this.#stored;
    this.#stored = new Map();
    this.#storedAt = now;
    let all = 0;
    for (const { id, name, queues } of state.topics.public()) {
      if (this.#scheduler.shouldYield(queues.length)) yield;
      const stored = queues.reduce((sum, { nextOffset }) => sum + nextOffset, 0);
      this.#stored.set(id, stored);
      const last = before.get(id);
      if (last === undefined) continue;
      all += stored - last;
      this.#add(`topic ${name}`, step, (stored - last) / seconds);
    }
    if (before.size > 0 || this.#stored.size === 0) this.#add('all', step, all / seconds);
    const paces = new Map<string, RecentPace>();
    for (const group of state.groups.all()) {
      yield* this.#noteGroup(step, group, state, paces);
      if (this.#scheduler.shouldYield(1)) yield;
    }
    this.#paces = paces;
    // Deleted topics and groups.
    for (const [name, series] of this.#series) if (step - series.step >= HISTORY_VALUES) this.#series.delete(name);
  }

  *#noteGroup(step: number, group: GroupState, state: BrokerStateMachine, paces: Map<string, RecentPace>): Task {
    const { name } = group;
    const progress = new Progress();
    this.#add(
      `group ${name}`,
      step,
      yield* groupLag(group, state, this.#scheduler, (queue, lag) => progress.add(group, queue, lag)),
    );
    if (paces.size >= MAX_PACES) return;
    const pace = this.#paces.get(name) ?? new RecentPace();
    pace.note(step, this.#clock.monotonicMs(), progress, this.#jobs.get(name));
    paces.set(name, pace);
  }

  #add(name: string, step: number, value: number): void {
    let series = this.#series.get(name);
    if (series === undefined) {
      if (this.#series.size >= MAX_SERIES) return;
      series = new Series();
      this.#series.set(name, series);
    }
    series.add(step, value);
  }
}

function seriesName(group: string | undefined, topic: string | undefined): string {
  if (group !== undefined) return `group ${group}`;
  return topic === undefined ? 'all' : `topic ${topic}`;
}
