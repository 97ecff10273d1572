import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import { HEALTH_STEP_MS, HEALTH_STEPS, type QueueHealth } from '../../../protocol/operations/job-health.ts';
import type { Deadline } from '../../deadlines.ts';
import type { GroupState } from '../../groups/state.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { oldestTimeMs } from '../../offsets/backlog.ts';
import type { TopicState } from '../../topics/state.ts';
import { reachedIn } from '../job-state.ts';
import type { Attempts } from './attempts.ts';
import { type HealthSources, jobTopicsOf, type Reading, readQueue, type Sample } from './reading.ts';
import { failingWorkerOf, troubleOf } from './rule.ts';

/** About 3 KB each. Further job queues are judged like streams. */
const MAX_WATCHED = 10_000;

/** What the leader remembers of a job queue. */
export interface WatchedQueue {
  readonly group: string;
  readonly topic: string;
  /** Oldest first. */
  readonly samples: readonly Sample[];
  /** Monotonic time since which each reading has found some trouble; null: the last one found none. */
  readonly sinceMs: number | null;
  /** Set from the second such reading on. */
  readonly trouble: QueueHealth['trouble'];
}

/** Judges each job queue at the leader, by rule.ts. This is only its memory, and no job depends on it. */
export class HealthWatch implements Deadline, Lifecycle {
  readonly #sources: HealthSources;
  /** A queue that is deleted and made again has other attempts, and so begins anew. */
  #queues: ReadonlyMap<Attempts, WatchedQueue> = new Map();
  #isReading = false;
  dueMs = 0;
  slot = -1;

  constructor(sources: HealthSources) {
    this.#sources = sources;
  }

  all(): Iterable<WatchedQueue> {
    return this.#queues.values();
  }

  of({ attempts }: Reading): WatchedQueue | undefined {
    return this.#queues.get(attempts);
  }

  becameReady(): void {
    this.#sources.context.deadlines.set(this, HEALTH_STEP_MS);
  }

  leadershipLost(): void {
    this.#sources.context.deadlines.remove(this);
    this.#queues = new Map();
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
    const { leadership, scheduler, state } = context;
    const { signal } = leadership;
    const queues = new Map<Attempts, WatchedQueue>();
    for (const group of state.groups.all()) {
      if (scheduler.shouldYield(1)) await scheduler.pause('background');
      if (!state.workerGroups.has(group.name)) continue;
      for (const topic of await scheduler.run(jobTopicsOf(context, group), { priority: 'background' })) {
        if (signal.aborted || queues.size === MAX_WATCHED) break;
        const now = await scheduler.run(readQueue(this.#sources, group, topic), { priority: 'background' });
        queues.set(now.attempts, { group: group.name, topic: topic.name, ...(await this.#judge(group, topic, now)) });
      }
    }
    if (!signal.aborted) this.#queues = queues;
  }

  async #judge(group: GroupState, topic: TopicState, now: Reading): Promise<Omit<WatchedQueue, 'group' | 'topic'>> {
    const { sample } = now;
    const before = this.of(now);
    const earlier = before?.samples.slice(-HEALTH_STEPS) ?? [];
    const [kind, samples] = [troubleOf(now, earlier), [...earlier, sample]];
    if (kind === null) return { samples, sinceMs: null, trouble: undefined };
    const sinceMs = before?.sinceMs ?? null;
    if (sinceMs === null) {
      // Otherwise each change of leader would end the alert of a deserted queue.
      const waitedMs = before === undefined && kind === 'noWorker' ? await this.#longestWaitMs(group, topic) : 0;
      return { samples, sinceMs: sample.atMs - waitedMs, trouble: undefined };
    }
    const worker = kind === 'failingWorker' ? failingWorkerOf(now) : undefined;
    return { samples, sinceMs, trouble: { kind, forMs: Math.round(sample.atMs - sinceMs), ...(worker !== undefined && { worker }) } };
  }

  /** Age of the oldest job that no worker has looked at. */
  async #longestWaitMs({ name }: GroupState, { queues }: TopicState): Promise<number> {
    const { replica, scheduler, state } = this.#sources.context;
    const [unit, nowMs] = [new UnitBatch(1), replica.logTimeMs()];
    let oldestMs = nowMs;
    for (const queue of queues) {
      if (scheduler.shouldYield()) await scheduler.pause('background');
      oldestMs = Math.min(oldestMs, (await oldestTimeMs(queue, reachedIn(state, name, queue), unit)) ?? nowMs);
    }
    return nowMs - oldestMs;
  }
}
