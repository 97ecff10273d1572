import { HEALTH_STEP_MS, HEALTH_STEPS, MAX_WATCHED, type QueueHealth } from '../../../protocol/operations/job-health.ts';
import type { Deadline } from '../../deadlines.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { PendingCommands } from '../../proposals/pending-commands.ts';
import type { Attempts } from './attempts.ts';
import type { TroubleRow } from './commands.ts';
import { type HealthSources, jobTopicsOf, type Reading, readQueue, type Sample } from './reading.ts';
import { assumeStreak, failingWorkerOf, faultOf, holdOf } from './rule.ts';
import { queueKeyOf } from './state.ts';
import { inheritedVerdict, nextVerdict, rowOf, type Verdict } from './verdict.ts';

/** Further changes wait for the next step. */
const ROWS_PER_ENTRY = 1_000;

/** What the leader remembers of a job queue. */
export interface WatchedQueue extends Verdict {
  readonly group: string;
  readonly topic: string;
  /** Oldest first. */
  readonly samples: readonly Sample[];
  readonly trouble: QueueHealth['trouble'];
}

/** Judges each job queue at the leader, by rule.ts, and replicates the troubles that last. No job depends on it. */
export class HealthWatch implements Deadline, Lifecycle {
  readonly #sources: HealthSources;
  readonly #commands: PendingCommands;
  /** A queue that is deleted and made again has other attempts, and so begins anew. null: this leader has not read the queues yet. */
  #queues: ReadonlyMap<Attempts, WatchedQueue> | null = null;
  #isReading = false;
  dueMs = 0;
  slot = -1;

  constructor(sources: HealthSources, commands: PendingCommands) {
    this.#sources = sources;
    this.#commands = commands;
  }

  all(): Iterable<WatchedQueue> {
    return this.#queues?.values() ?? [];
  }

  of({ attempts }: Reading): WatchedQueue | undefined {
    return this.#queues?.get(attempts);
  }

  becameReady(): void {
    this.#sources.context.deadlines.set(this, HEALTH_STEP_MS);
  }

  leadershipLost(): void {
    this.#sources.context.deadlines.remove(this);
    this.#queues = null;
  }

  due(): void {
    const { deadlines, leadership } = this.#sources.context;
    deadlines.set(this, HEALTH_STEP_MS);
    if (this.#isReading || !leadership.ready) return;
    this.#isReading = true;
    void this.#judgeAll().finally(() => {
      this.#isReading = false;
    });
  }

  async #judgeAll(): Promise<void> {
    const { context } = this.#sources;
    const { leadership, replica, scheduler, state } = context;
    const { signal } = leadership;
    const queues = new Map<Attempts, WatchedQueue>();
    const rows = new Map<string, TroubleRow>();
    for (const group of state.groups.all()) {
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
      if (!state.workerGroups.has(group.name)) continue;
      for (const topic of await scheduler.run(jobTopicsOf(context, group), { priority: 'background' })) {
        if (signal.aborted || queues.size === MAX_WATCHED) break;
        const now = await scheduler.run(readQueue(this.#sources, group, topic), { priority: 'background' });
        const [key, nowMs] = [queueKeyOf(topic.id, group.name), Math.floor(replica.logTimeMs())];
        const judged = this.#judge(now, key, nowMs);
        const row = rowOf(topic.id, group.name, judged, nowMs);
        queues.set(now.attempts, { group: group.name, topic: topic.name, ...judged });
        if (row !== null) rows.set(key, row);
      }
    }
    if (signal.aborted) return;
    this.#queues = queues;
    this.#replicate(rows);
  }

  #judge(now: Reading, key: string, nowMs: number): Omit<WatchedQueue, 'group' | 'topic'> {
    const before = this.of(now);
    const inherited = inheritedVerdict(this.#queues === null ? this.#sources.context.state.troubles.rows.get(key) : undefined);
    if (inherited.fault !== null) assumeStreak(now, inherited.fault.kind);
    const earlier = before?.samples.slice(-HEALTH_STEPS) ?? [];
    const { trouble, ...spans } = nextVerdict(before ?? inherited, { fault: faultOf(now, earlier), hold: holdOf(now, earlier) }, nowMs);
    const worker = trouble?.kind === 'failingWorker' ? failingWorkerOf(now) : undefined;
    return { ...spans, samples: [...earlier, now.sample], trouble: trouble && { ...trouble, ...(worker !== undefined && { worker }) } };
  }

  /** If the entry is refused or lost, the next step finds the same differences. */
  #replicate(wanted: ReadonlyMap<string, TroubleRow>): void {
    const stored = this.#sources.context.state.troubles.rows;
    const ended = [...stored].flatMap(([key, [topicId, group]]): TroubleRow[] => (wanted.has(key) ? [] : [[topicId, group, '', 0, 0]]));
    const changed = [...wanted].flatMap(([key, row]) => (row.every((value, at) => value === stored.get(key)?.[at]) ? [] : [row]));
    const rows = [...ended, ...changed].slice(0, ROWS_PER_ENTRY);
    if (rows.length > 0) this.#commands.propose({ type: 'troublesNote', rows }, () => undefined);
  }
}
