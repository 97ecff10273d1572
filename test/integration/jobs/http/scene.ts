import { expect, test } from 'vitest';
import type { JobQueue } from '../../../../src/index.ts';
import { SocketlessHttp, type TakenJob } from '../../../tools/support/http-jobs.ts';
import { type Cluster, simulate } from '../cluster.ts';

export const SPREAD = { queues: 1 };
export const waiting = (seconds: number) => ({ headers: { prefer: `wait=${seconds}` } });

async function sceneOf(cluster: Cluster, topic: object) {
  const app = cluster.client();
  const admin = app.admin();
  await admin.createTopic('videos', topic, topic === SPREAD ? undefined : ['a']);
  const videos: JobQueue = app.jobs('videos');
  const http = new SocketlessHttp(cluster.client());
  const other = new SocketlessHttp(cluster.client());

  const take = async (query = '', seconds = 0): Promise<TakenJob[]> => {
    const answer = await http.call(`POST videos/take?${query}`, '', waiting(seconds));
    expect(answer.status, answer.json.detail).toBe(200);
    return answer.json.jobs;
  };
  /** At another broker than the take. @returns the status */
  const report = async (job: TakenJob | undefined, verb: string, body?: unknown): Promise<number> =>
    (await other.call(`POST videos/attempts/${job?.receipt}/${verb}`, body)).status;
  /** From then on, a take reads the progress of its jobs, in a second round trip. */
  const useProgress = async (): Promise<void> => {
    await videos.add('with progress');
    const [job] = await take();
    expect([await report(job, 'renew', 1), await report(job, 'finish')]).toEqual([204, 204]);
  };
  return { ...cluster, app, admin, videos, http, take, report, useProgress };
}

/** A test with three broker groups, and the topic `videos`, which is in the first unless it is SPREAD. */
export function scenario(
  title: string,
  run: (scene: Awaited<ReturnType<typeof sceneOf>>) => Promise<void>,
  topic: object = { queues: 1 },
): void {
  test(title, () => simulate(1, ['a', 'b', 'c'], async (cluster) => run(await sceneOf(cluster, topic))), 120_000);
}
