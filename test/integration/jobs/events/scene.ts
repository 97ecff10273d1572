import { onTestFinished, test, vi } from 'vitest';
import { EventService } from '../../../../src/broker/jobs/events/service.ts';
import type { EventQuery, JobEvent, JobQueue } from '../../../../src/index.ts';
import { type Cluster, simulate } from '../cluster.ts';

export const HOUR_MS = 3_600_000;
export const QUIET = { onError: () => {} };
export const ENDS = ['finished', 'deadLetter'] as const;
export const LOST = { code: 'OFFSET_OUT_OF_RANGE' };

export const bodies = (count: number) => Array.from({ length: count }, (_, n) => ({ body: `${n}` }));
export const idsOf = (list: readonly { readonly msgId?: string }[]) => list.map(({ msgId }) => msgId).sort();

/** Reads pages until one is empty. */
export async function readAll(jobs: JobQueue, query: EventQuery): Promise<{ events: JobEvent[]; next: string }> {
  const events: JobEvent[] = [];
  for (let { cursor } = query; ;) {
    const page = await jobs.events({ ...query, cursor });
    if (page.events.length === 0) return { events, next: page.next };
    events.push(...page.events);
    cursor = page.next;
  }
}

/** Collects the events of a loop in the background. */
export function collected(feed: AsyncIterable<JobEvent>): { events: JobEvent[]; ended: Promise<unknown> } {
  const events: JobEvent[] = [];
  const collect = async (): Promise<string> => {
    for await (const event of feed) events.push(event);
    return 'ended';
  };
  return { events, ended: collect().catch((error: unknown) => error) };
}

/** Runs the jobs of a queue until it is idle. */
export async function finishAll(jobs: JobQueue): Promise<void> {
  const worker = await jobs.work(() => {});
  await jobs.idle();
  await worker.close();
}

/** Counts the requests for events that brokers get, and those that they have not answered yet. */
export function countRequests(): { all: number; open: number; mostOpen: number } {
  const counts = { all: 0, open: 0, mostOpen: 0 };
  const { events } = EventService.prototype;
  const spy = vi.spyOn(EventService.prototype, 'events').mockImplementation(function (this: EventService, ...args) {
    counts.all++;
    counts.mostOpen = Math.max(counts.mostOpen, ++counts.open);
    return events.apply(this, args).finally(() => counts.open--);
  });
  onTestFinished(() => spy.mockRestore());
  return counts;
}

async function sceneOf(cluster: Cluster) {
  const app = cluster.client();
  const jobs = app.jobs('q');
  await jobs.create();

  let aheadMs = 0;
  /** Log time follows a jump of the clocks slowly. */
  const passHours = async (hours: number): Promise<void> => {
    aheadMs += hours * HOUR_MS;
    for (const machine of ['a', 'application']) cluster.setClockAhead(machine, aheadMs);
    await cluster.sleep(90_000);
  };
  return { ...cluster, app, jobs, passHours };
}

/** A test with one broker group, and the job queue `q`. */
export function scenario(
  title: string,
  play: (scene: Awaited<ReturnType<typeof sceneOf>>) => Promise<void>,
  replicaIds = [1],
): void {
  test(title, () => simulate(1, ['a'], async (cluster) => play(await sceneOf(cluster)), {}, replicaIds));
}
