import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import { GroupPort } from '../../../../src/client/admin/group-port.ts';
import type { Carried } from '../../../../src/client/admin/topics/parcel-carrier.ts';
import { TopicAdmin, topicsOf } from '../../../../src/client/admin/topics/topic-admin.ts';
import { newestRecord } from '../../../../src/client/admin/topics/topic-plan.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { openPlaces } from '../../../../src/protocol/open-places.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { type Cluster, simulate } from '../cluster.ts';

export const GROUPS = ['a', 'b', 'c'];
export const DAY_MS = 86_400_000;
export const range = (count: number) => Array.from({ length: count }, (_, i) => i);
export const unique = (dedupKey: string) => ({ dedupKey, dedupUntil: 'finished' }) as const;

async function labOf(cluster: Cluster) {
  const core = openCore(cluster.options, 'test');
  const port = new GroupPort(core);
  const topics = topicsOf(core);
  const app = cluster.client();
  const create = async (name: string, brokerNames = ['a'], settings = {}) => {
    await app.admin().createTopic(name, settings, brokerNames);
    await app.jobs(name).register();
    return app.jobs(name);
  };
  return {
    ...cluster,
    app,
    topics,
    port,
    create,
    /** It lives in `a`. */
    queue: await create('q'),
    async move(to: string, topic = 'q') {
      const done: Carried[] = [];
      await topics.move(topic, to, (carried) => carried.isDone && done.push(carried));
      return done;
    },
    /** A command that dies before the first request for which `dies` is true. */
    mortal(dies: (op: number, body: object, brokerName: string) => boolean) {
      let isDead = false;
      const intercept: Interceptor = async (request, send) => {
        isDead ||= dies(request.op, request.body, request.brokerName);
        if (isDead) throw new LedgerError('CLOSED');
        return send(request);
      };
      return new TopicAdmin(port.through(intercept));
    },
    homes: async (topic = 'q') =>
      openPlaces(newestRecord(topic, await topics.describe([topic])).placement).map(({ brokerName }) => brokerName),
    /** The delayed messages in each broker group. */
    delayed: () =>
      Promise.all(
        GROUPS.map(
          async (name) =>
            (await core.askLeader(name, Op.delayList, { maxBuckets: 0, countsWaiting: true })).body.waiting,
        ),
      ),
    async until(isDone: () => boolean | Promise<boolean>) {
      for (const endMs = cluster.nowMs() + 120_000; !(await isDone()); await cluster.sleep(100))
        if (cluster.nowMs() > endMs) throw new Error(`never true: ${isDone}`);
    },
  };
}

export type Lab = Awaited<ReturnType<typeof labOf>>;
export const inLab = (run: (lab: Lab) => Promise<void>, seed = 1, settings: object = {}) =>
  simulate(seed, GROUPS, async (cluster) => run(await labOf(cluster)), settings);
