import { type GroupPort, groupsOf } from '../../../../src/client/admin/every-group.ts';
import { topicsOf } from '../../../../src/client/admin/topics/topic-admin.ts';
import { closedIn, newestRecord, planUpdate } from '../../../../src/client/admin/topics/topic-plan.ts';
import { TopicSpread } from '../../../../src/client/admin/topics/topic-spread.ts';
import type { ReceivedMessage } from '../../../../src/client/message.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { withHandover } from '../../../../src/dashboard/diagnosis/handover-cause.ts';
import { Op, type RequestOp, type Requests } from '../../../../src/protocol/operations.ts';
import { type Cluster, simulate } from '../cluster.ts';

export const GROUPS = ['a', 'b', 'c'];
export const range = (count: number) => Array.from({ length: count }, (_, i) => i);

function labOf(cluster: Cluster) {
  const core = openCore(cluster.options, 'test');
  const port = groupsOf(core);
  const topics = topicsOf(core);
  const ask = async <O extends RequestOp>(brokerName: string, op: O, body: Requests[O]) =>
    (await port.askLeader(brokerName, op, body, 15_000)).body;
  return {
    ...cluster,
    app: cluster.client(),
    topics,
    ask,
    any: <T>(list: readonly T[]) => list[cluster.options.io.random.u32() % list.length] as T,
    /** Commands that call `before` ahead of each seal and each record. */
    interrupted(before: (step: number, op: RequestOp) => unknown) {
      let step = 0;
      const askLeader: GroupPort['askLeader'] = async (brokerName, op, ...rest) => {
        if (op === Op.topicSeal || op === Op.topicPut) await before(step++, op);
        return port.askLeader(brokerName, op, ...rest);
      };
      return topicsOf(core, { ...port, askLeader });
    },
    /** Commands whose requests pass through `rewrite`. */
    rewriting(rewrite: <Body extends object>(op: RequestOp, body: Body) => Body) {
      const askLeader: GroupPort['askLeader'] = (brokerName, op, body, ...rest) =>
        port.askLeader(brokerName, op, rewrite(op, body), ...rest);
      return topicsOf(core, { ...port, askLeader });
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
