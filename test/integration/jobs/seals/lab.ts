import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import { GroupPort } from '../../../../src/client/admin/group-port.ts';
import { TopicAdmin, topicsOf } from '../../../../src/client/admin/topics/topic-admin.ts';
import { closedIn, newestRecord, planUpdate } from '../../../../src/client/admin/topics/topic-plan.ts';
import { TopicSpread } from '../../../../src/client/admin/topics/topic-spread.ts';
import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { withHandover } from '../../../../src/dashboard/diagnosis/handover-cause.ts';
import { Op, type RequestOp, type Requests } from '../../../../src/protocol/operations.ts';
import { type Cluster, simulate } from '../cluster.ts';

export const GROUPS = ['a', 'b', 'c'];
export const range = (count: number) => Array.from({ length: count }, (_, i) => i);

function labOf(cluster: Cluster) {
  const core = openCore(cluster.options, 'test');
  const port = new GroupPort(core);
  const topics = topicsOf(core);
  const ask = async <O extends RequestOp>(brokerName: string, op: O, body: Requests[O]) =>
    (await port.askLeader(brokerName, op, body)).body;
  return {
    ...cluster,
    app: cluster.client(),
    topics,
    ask,
    any: <T>(list: readonly T[]) => list[cluster.options.io.random.u32() % list.length] as T,
    /** Commands that call `before` ahead of each seal and each record. */
    interrupted(before: (step: number, op: RequestOp) => unknown) {
      let step = 0;
      const intercept: Interceptor = async (request, send) => {
        if (request.op === Op.topicSeal || request.op === Op.topicPut) await before(step++, request.op);
        return send(request);
      };
      return new TopicAdmin(port.through(intercept));
    },
    /** Commands whose requests pass through `rewrite`. */
    rewriting(rewrite: <Body extends object>(op: RequestOp, body: Body) => Body) {
      const intercept: Interceptor = (request, send) => send({ ...request, body: rewrite(request.op, request.body) });
      return new TopicAdmin(port.through(intercept));
    },
    async move(topic: string, to: string) {
      const described = await topics.describe([topic]);
      const record = planUpdate(topic, described, { queues: 2 }, [to]);
      const others = newestRecord(topic, described).placement.flatMap(({ brokerName }) =>
        brokerName === to ? [] : brokerName,
      );
      const final = closedIn({ ...record, version: record.version + 1 }, others);
      await topics.put(closedIn(record, [to]), described);
      await (await TopicSpread.read(port, [final], others))[0]?.copyTo([to]);
      await topics.putSealed(final, described, 'move');
    },
    async explain(group: string, brokerNames: readonly string[]) {
      const parts = brokerNames.map(async (brokerName) => ({
        brokerName,
        ...(await ask(brokerName, Op.groupDescribe, { group })),
      }));
      return withHandover(null, await Promise.all(parts))?.text;
    },
    async restart(brokerName: string, downMs = 300) {
      cluster.kill(brokerName);
      await cluster.sleep(downMs);
      cluster.start(brokerName);
    },
    async until(isDone: () => boolean, withinMs = 120_000) {
      for (const endMs = cluster.nowMs() + withinMs; !isDone(); await cluster.sleep(50))
        if (cluster.nowMs() > endMs) throw new Error(`not within ${withinMs} simulated ms: ${isDone}`);
    },
  };
}

export type Handle = (
  message: ReceivedMessage,
  context: { fencingToken: number; reconsumeTimes: number },
) => Promise<void>;
export type Lab = ReturnType<typeof labOf>;
export const inLab = (seed: number, run: (lab: Lab) => Promise<void>, settings: object = {}) =>
  simulate(seed, GROUPS, (cluster) => run(labOf(cluster)), settings);
