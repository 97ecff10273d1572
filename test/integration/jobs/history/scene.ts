import { expect, test } from 'vitest';
import type { JobHistory, JobRef, PoppedMessage } from '../../../../src/index.ts';
import type { ServerOptions } from '../../../../src/server/server-options.ts';
import { markRead } from '../../../tools/support/mark-read.ts';
import { type Cluster, hostOf, simulate } from '../cluster.ts';

export const HOUR_MS = 3_600_000;
const FILLER = { topic: 'filler', brokerName: 'a', queueId: 0 };

interface Setup {
  readonly brokerNames?: readonly string[];
  readonly replicaIds?: readonly number[];
  readonly serverOptions?: ServerOptions;
}

export const stepsOf = (history: JobHistory | null): string[] | undefined =>
  history?.events.map(({ type, attempt }) => (attempt === undefined ? type : `${type} ${attempt}`));

export function fail(): never {
  throw new Error('status 503');
}

async function sceneOf(cluster: Cluster, machines: readonly string[]) {
  const app = cluster.client();
  const admin = app.admin();
  for (const topic of ['T', 'filler']) await admin.createTopic(topic, { queues: 1 }, ['a']);
  await markRead(app, 'filler');
  const jobs = app.jobs('T');
  await jobs.create();

  /** Gives each job that is due to the handler. A failed job waits for an hour. */
  const run = async (handler: (job: PoppedMessage) => unknown = () => {}): Promise<void> => {
    const options = { onError: () => {}, retryBackoffBaseMs: HOUR_MS, retryBackoffCapMs: HOUR_MS, retryJitter: false };
    const worker = await jobs.work(handler, options);
    await cluster.sleep(2_000);
    await worker.close();
  };

  let aheadMs = 0;
  /** Log time follows a jump of the clocks slowly. The message before it gives the present segment some data. */
  const passHours = async (hours: number): Promise<void> => {
    await app.producer().send({ topic: 'filler', body: 'x' });
    aheadMs += hours * HOUR_MS;
    for (const machine of [...machines, 'application']) cluster.setClockAhead(machine, aheadMs);
    await cluster.sleep(90_000);
  };

  /** Checks that retention has deleted the first message that passHours() has sent. */
  const expectTrim = async (): Promise<void> =>
    expect((await app.pullConsumer().range(FILLER)).minOffset).toBeGreaterThan(0);

  const restart = async (machine = 'a'): Promise<void> => {
    cluster.kill(machine);
    cluster.start(machine);
    await cluster.sleep(5_000);
  };

  const steps = async (job: JobRef): Promise<string[] | undefined> => stepsOf(await jobs.history(job));
  return { ...cluster, app, admin, jobs, run, passHours, expectTrim, restart, steps };
}

export type Scene = Awaited<ReturnType<typeof sceneOf>>;

/** A test in simulated time, with the job queue T at the broker group a. */
export function scenario(title: string, play: (scene: Scene) => Promise<void>, setup: Setup = {}): void {
  const { brokerNames = ['a'], replicaIds = [1], serverOptions = {} } = setup;
  const machines = brokerNames.flatMap((name) => replicaIds.map((replicaId) => hostOf(name, replicaId)));
  const application = async (cluster: Cluster): Promise<void> => play(await sceneOf(cluster, machines));
  test(title, () => simulate(1, brokerNames, application, {}, replicaIds, serverOptions));
}
