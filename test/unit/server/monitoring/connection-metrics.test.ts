import { expect, test } from 'vitest';
import { resolveConfig } from '../../../../src/config.ts';
import { NodeClock } from '../../../../src/io/node/clock.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ServerMetrics } from '../../../../src/server/monitoring/server-metrics.ts';
import type { ServerView } from '../../../../src/server/server-view.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { BrokerHarness } from '../../../tools/support/fake-broker.ts';
import { pageText } from '../../../tools/support/page-text.ts';

function join(leader: BrokerHarness, group: string, member: string, agent = 'js/1.0'): void {
  const session = Object.assign(leader.session(), { agent });
  leader.ask(session, Op.groupJoin, { group, member, topics: ['T'], strategy: 'sticky', sessionTimeoutMs: 10_000 });
  leader.clock.runDeferred();
}

/** @returns "group language version count" for each series of consumer connections */
async function scraped({ broker }: BrokerHarness, clock = new NodeClock()): Promise<string[]> {
  const metrics = new ServerMetrics(
    resolveConfig({ flags: {} }),
    { ...nodeIo(), scheduler: countingScheduler(clock, 10) },
    () => undefined,
  );
  const view: ServerView = {
    state: 'running',
    missing: [],
    recovered: null,
    stateMachine: null,
    replica: null,
    broker,
    gateway: null,
  };
  metrics.watch(view);
  const series = /^rocketmq_consumer_connections\{.*consumer_group="(.*?)",language="(.*?)",version="(.*?)".* (\d+)$/gm;
  return [...pageText(await metrics.scrape()).matchAll(series)].map((found) => found.slice(1).join(' '));
}

test('connected members are counted by group and library, and libraries after the first 32 together', async () => {
  const leader = BrokerHarness.ready({ T: 1 });
  for (const [member, agent] of ['js/1.0', 'js/1.0', 'no version', 'js/2.0'].entries())
    join(leader, 'a', `m${member}`, agent);
  for (let i = 0; i < 33; i++) join(leader, 'b', `m${i}`, `go/${i}`);
  join(leader, 'b', 'last', 'js/2.0');
  const go = Array.from({ length: 30 }, (_, i) => `b go ${i} 1`);
  expect(await scraped(leader)).toEqual([
    'a js 1.0 2',
    'a other other 1',
    'a js 2.0 1',
    ...go,
    'b other other 3',
    'b js 2.0 1',
  ]);
});

test('a scrape pauses between groups', async () => {
  const leader = BrokerHarness.ready();
  const sessions = [leader.session()];
  const clock = new NodeClock();
  let [turn, groups] = [0, 0];
  const turns = new Set<number>();
  clock.defer = (resume) => {
    turn++;
    setImmediate(resume);
  };
  leader.broker.connectedMembers = function* () {
    for (; groups < 50; groups++) {
      turns.add(turn);
      yield { group: `g${groups}`, sessions };
    }
  };
  expect((await scraped(leader, clock)).length).toBe(50);
  expect(turns.size).toBeGreaterThan(3);
});

test('a group that is emptied and joined again during the count is listed once', () => {
  const leader = BrokerHarness.ready({ T: 1 });
  for (const group of ['a', 'b']) join(leader, group, 'm');
  const listed: string[] = [];
  for (const { group } of leader.broker.connectedMembers()) {
    if (listed.push(group) > 1) continue;
    leader.ask(leader.session(), Op.groupLeave, { group, member: 'm' });
    join(leader, group, 'm');
  }
  expect(listed).toEqual(['a', 'b']);
});
