import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { clusterOf, impatient } from '../../../src/dashboard/cluster.ts';
import { likelyCause, type Symptoms } from '../../../src/dashboard/diagnosis/cause.ts';
import { LIMITS } from '../../../src/dashboard/diagnosis/limits.ts';
import { HARMLESS } from '../../../src/dashboard/diagnosis/problems.ts';
import { Cached } from '../../../src/dashboard/readings/cached.ts';
import { History, trendIn } from '../../../src/dashboard/readings/history.ts';
import { rowsOf } from '../../../src/dashboard/rows.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { query } from '../../tools/support/dashboard/fake-cluster.ts';
import { FakeClock } from '../../tools/support/fake-clock.ts';
import { fakePort } from '../../tools/support/fake-port.ts';

const SORTS = { age: 'desc', name: 'asc' } as const;
const PEOPLE = [
  { name: 'Bea', age: 3 },
  { name: 'Ann', age: null },
  { name: 'Cai', age: 7 },
];
const rows = (fields: Record<string, string>) =>
  rowsOf<{ name: string; age: number | null }>(PEOPLE, query(fields), SORTS, ({ name }) => [name]);
const names = (fields: Record<string, string>): string[] => rows(fields).rows.map(({ name }) => name);

test('rows are sorted, with unknown values last in both directions, and filtered', () => {
  expect(names({})).toEqual(['Cai', 'Bea', 'Ann']);
  expect(names({ order: 'asc' })).toEqual(['Bea', 'Cai', 'Ann']);
  expect(names({ sort: 'name' })).toEqual(['Ann', 'Bea', 'Cai']);
  expect(rows({ filter: 'A', sort: 'name', order: 'desc' })).toMatchObject({ matching: 3, total: 3 });
  expect(rows({ filter: ' CA' })).toMatchObject({ matching: 1, total: 3, rows: [{ name: 'Cai' }] });
});

test('a page after the last one is the last one', () => {
  const many = Array.from({ length: 120 }, (_, name) => ({ name }));
  const page = (at: string) => rowsOf(many, query({ page: at }), { name: 'asc' }, () => []);
  expect([page('2').rows[0], page('2').rows.length]).toEqual([{ name: 50 }, 50]);
  expect(page('9')).toMatchObject({ page: 3, pages: 3, rows: { length: 20 } });
});

describe('a cached value', () => {
  test('that is slow to read is shown while a new one is read, but not for long', async () => {
    const clock = new FakeClock();
    const reads: ((value: number) => void)[] = [];
    const cached = new Cached(clock, () => new Promise<number>((resolve) => reads.push(resolve)));
    const first = cached.get();
    reads[0]?.(1);
    expect((await first).value).toBe(1);
    clock.advance(5_000);
    const during = cached.get();
    clock.advance(300);
    expect((await during).value).toBe(1);
    expect(reads.length).toBe(2);
    clock.advance(30_000);
    const late = cached.get();
    clock.advance(300);
    reads[1]?.(2);
    expect((await late).value).toBe(2);
    expect(reads.length).toBe(2);
  });

  test('that was slow to read, as while a broker group has no leader, is read again after 10 s', async () => {
    const clock = new FakeClock();
    let reads = 0;
    const cached = new Cached(clock, async () => {
      clock.advance(2_500);
      return ++reads;
    });
    await cached.get();
    clock.advance(9_900);
    expect((await cached.get()).value).toBe(1);
    clock.advance(100);
    await cached.get();
    expect(reads).toBe(2);
  });

  test('that was being read during an action is read again', async () => {
    const reads: ((value: string) => void)[] = [];
    const cached = new Cached(new FakeClock(), () => new Promise<string>((resolve) => reads.push(resolve)));
    const early = cached.get();
    cached.forget();
    const late = cached.get();
    reads[1]?.('after');
    reads[0]?.('before');
    expect([(await early).value, (await late).value, (await cached.get()).value]).toEqual(['before', 'after', 'after']);
  });

  test('that cannot be read is an error, and the next request tries again', async () => {
    let fails = true;
    const cached = new Cached(new FakeClock(), async () => {
      if (fails) throw new LedgerError('NO_ROUTE');
      return 1;
    });
    await expect(cached.get()).rejects.toMatchObject({ code: 'NO_ROUTE' });
    fails = false;
    expect((await cached.get()).value).toBe(1);
  });
});

test('a broker group that does not answer is waited for once, and actions keep their time', async () => {
  const clock = new FakeClock();
  const waits: number[] = [];
  let isDown = true;
  const askLeader = async (_brokerName: string, _op: number, _body: object, timeoutMs: number) => {
    waits.push(timeoutMs);
    if (isDown) throw new LedgerError('NO_ROUTE');
    return { body: { groups: [] }, raw: new Uint8Array(0) };
  };
  const port = fakePort(['a'], askLeader).through(impatient(clock));
  const ask = (timeoutMs: number) =>
    port
      .within(timeoutMs)
      .ask('a', Op.groupList, {})
      .catch(() => null);
  for (const timeoutMs of [2_500, 2_500, 15_000]) await ask(timeoutMs);
  clock.advance(10_000);
  await ask(2_500);
  isDown = false;
  for (let i = 0; i < 2; i++) await ask(2_500);
  expect(waits).toEqual([2_500, 200, 15_000, 2_500, 200, 2_500]);
});

test.each([
  ['NO_PERMISSION', 'NO_PERMISSION'],
  ['NO_ROUTE', [null]],
] as const)('replicas that answer %s: %o', async (code, expected) => {
  const refuse = async () => {
    throw new LedgerError(code);
  };
  const replicas = [{ replicaId: 1, endpoint: 'ws://a-1:7460' }];
  const router = { findBrokers: async () => [{ brokerName: 'a', replicas }], suspect: () => undefined };
  const connections = { to: () => ({ trouble: '' }) };
  const core = {
    io: { clock: new FakeClock() },
    router,
    connections,
    askReplica: refuse,
    askAny: refuse,
  } as unknown as ClientCore;
  const seen = await clusterOf(core, [])
    .replicas()
    .then(
      (views) => views.map(({ status }) => status),
      (error: LedgerError) => error.code,
    );
  expect(seen).toEqual(expected);
});

test('a trend compares with a minute ago; a pause is a gap', () => {
  const history = new History();
  const trend = (value: number, atMs: number) => history.trend('lag', value, atMs);
  history.add('lag', 1_000, 0);
  expect(trend(2_000, 10_000)).toBeNull();
  for (let atMs = 15_000; atMs <= 60_000; atMs += 15_000) history.add('lag', 1_000, atMs);
  expect([trend(2_000, 60_000), trend(1_020, 60_000), trend(10, 60_000)]).toEqual(['rising', 'steady', 'falling']);
  history.add('lag', 1_100, 65_000);
  expect(history.plot('lag', 'Lag')?.series[0]?.values).toEqual([1_000, 1_000, 1_000, 1_000, 1_000, 1_100]);
  history.add('lag', 1_200, 70_000);
  history.add('lag', 5, 600_000);
  expect(trend(9_000, 600_000)).toBeNull();
  expect(history.plot('lag', 'Lag')?.series[0]?.values).toEqual([1_000, 1_000, 1_000, 1_000, 1_000, 1_200, null, 5]);
});

test.each([
  ['begins to catch up', [1_000, 2_000, 3_000, 4_000, 5_000], 4_700, 'falling'],
  ['dips between two bursts', [1_000, 2_000, 3_000, 4_000, 5_000], 4_940, 'steady'],
  ['is back where it was', [1_000, 2_000, 3_000, 2_500, 2_000], 1_000, 'falling'],
  ['stops growing', [1_000, 2_000, 3_000, 4_000, 5_000], 5_000, 'steady'],
  ['falls behind again', [5_000, 4_000, 3_000, 2_000, 1_000], 1_200, 'rising'],
  ['grows slowly', [100, 104, 108, 112, 116], 120, 'rising'],
  ['wavers', [5_000, 5_100, 4_950, 5_050, 5_100], 4_980, 'steady'],
  ['begins to catch up after a gap', [1_000, 2_000, 3_000, 4_000, null], 3_500, 'falling'],
])('the trend of a group that %s', (_, values, now, expected) => {
  expect(trendIn([0, 15_000, 30_000, 45_000, 60_000], values, now, 75_000)).toBe(expected);
});

describe('the likely cause of a lag', () => {
  const queue = (queueId: number, lag: number, owner: string | null) => {
    const place = { topic: 'orders', brokerName: 'a', queueId, owner, address: null };
    return { ...place, committed: 0, end: lag, lag, oldestMs: lag === 0 ? 0 : 20_000 };
  };
  const member = (name: string, lag: number) => ({
    member: name,
    address: '10.0.0.7',
    topics: ['orders'],
    queues: 1,
    lag,
  });
  const cause = (
    lags: readonly number[],
    owners: readonly (string | null)[],
    members: readonly ReturnType<typeof member>[],
    more: Partial<Symptoms> = {},
  ) => {
    const lag = lags.reduce((sum, each) => sum + each, 0);
    return likelyCause({
      group: 'g',
      pop: null,
      pace: null,
      lag,
      oldestMs: 20_000,
      queues: lags.map((each, at) => queue(at, each, owners[at] ?? null)),
      members,
      trend: 'steady',
      retries: 0,
      recentRetries: 0,
      idleMs: 0,
      blocked: [],
      keys: null,
      ...more,
    })?.text;
  };
  const two = [member('web-1', 900), member('web-2', 100)];

  test.each([
    ['no members', cause([500, 500], [], []), 'No consumer is connected. Start one.'],
    [
      'no members and no commits',
      cause([500, 500], [], [], { idleMs: 45_000 }),
      'nothing was committed for 45 s. Start one.',
    ],
    ['no owner', cause([500, 500], [null, null], two), 'No member owns the queues'],
    [
      'no known owner',
      cause([500, 500], [null, null], [member('web-1', 0)], { strategy: 'byClients', trend: 'falling' }),
      'catching up',
    ],
    [
      'one queue',
      cause([12_150, 250], ['web-1', 'web-2'], two),
      'One queue holds 97% of the lag: orders a/0. Its owner is web-1.',
    ],
    [
      'one member',
      cause([450, 450, 100], ['web-1', 'web-1', 'web-2'], two),
      'One member holds 90% of the lag: web-1 at 10.0.0.7.',
    ],
    [
      'retries',
      cause([500, 500], ['web-1', 'web-2'], [member('web-1', 500)], { retries: 900 }),
      'failed and are tried again',
    ],
    [
      'no commits',
      cause([5, 5], ['web-1', 'web-2'], two, { idleMs: 45_000 }),
      'No member has committed anything for 45 s: the handlers hang',
    ],
    [
      'one queue without commits',
      cause([900, 1], ['web-1', 'web-2'], two, { idleMs: 300_000 }),
      'web-1. No member has committed anything for 5 min',
    ],
    [
      'a blocked queue',
      cause([27, 2], ['web-1', 'web-2'], two, { blocked: [queue(0, 27, 'web-1')] }),
      'The message at offset 0 blocks the queue orders a/0: the handler of web-1 fails',
    ],
    [
      'all queues blocked',
      cause([5, 5], ['web-1', 'web-2'], two, { idleMs: 45_000, blocked: [queue(0, 5, 'web-1'), queue(1, 5, 'web-2')] }),
      'No member has committed anything',
    ],
    [
      'one key',
      cause([900, 1], ['web-1', 'web-2'], two, { keys: { key: 'north', withKey: 46, messages: 50 } }),
      '46 of its 50 newest messages have the ordering key "north"',
    ],
    [
      'a key that was mended',
      cause([900, 1], ['web-1', 'web-2'], two, { trend: 'falling', keys: { key: 's-1', withKey: 1, messages: 50 } }),
      'web-1. The group is catching up.',
    ],
    [
      'all',
      cause([500, 500], ['web-1', 'web-2'], [member('web-1', 500), member('web-2', 500)]),
      'All queues are behind.',
    ],
    [
      'some',
      cause([20, 20, 0], ['web-1', 'web-2', 'web-2'], [member('web-1', 20), member('web-2', 20)], { trend: 'rising' }),
      '2 of 3 queues are behind. Messages arrive faster',
    ],
    [
      'a topic that was left',
      cause([1], [null], [{ ...member('web-1', 0), topics: ['invoices'] }]),
      '`ledgermq group forget g --topic orders`',
    ],
  ])('%s', (_, found, expected) => expect(found).toContain(expected));

  test('nothing is said about a group without lag, or whose messages are young', () => {
    expect(cause([0, 0], [], [])).toBeUndefined();
    expect(
      cause([500, 500], ['web-1', 'web-2'], two, {
        oldestMs: 6_000,
        queues: [{ ...queue(0, 1_000, 'web-1'), oldestMs: 6_000 }, queue(1, 0, 'web-2')],
      }),
    ).toBeUndefined();
  });
});

test('problems begin where the alerts do', () => {
  const text = readFileSync(join(import.meta.dirname, '../../../k8s/monitoring/rules.yaml'), 'utf8');
  const { groups } = parse(text) as { groups: { rules: { alert?: string; expr: string }[] }[] };
  const expr = (alert: string): string =>
    groups.flatMap(({ rules }) => rules).find((rule) => rule.alert === alert)?.expr ?? '';
  const limit = (alert: string): number => Number(/> ([\d.]+)$/.exec(expr(alert))?.[1]);
  expect(expr('LedgerMQConsumerLag')).toContain(`/ 1000 > ${LIMITS.oldestMs / 1_000}`);
  expect(expr('LedgerMQSendErrors')).toContain(`response_code!~"${[...HARMLESS].join('|')}"`);
  expect(LIMITS).toEqual({
    oldestMs: limit('LedgerMQConsumerLag') * 1_000,
    behindEntries: limit('LedgerMQReplicaLagging'),
    silentMs: limit('LedgerMQReplicaSilent') * 1_000,
    diskUsed: limit('LedgerMQDiskHigh'),
    diskNearlyFull: limit('LedgerMQDiskNearlyFull'),
    failedSends: limit('LedgerMQSendErrors'),
    sendP99Ms: limit('LedgerMQSendSlow'),
    recentMs: Number(/\[(\d+)m\]/.exec(expr('LedgerMQDeadLetters'))?.[1]) * 60_000,
  });
});
