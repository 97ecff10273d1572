import { expect, test, vi } from 'vitest';
import { resultAdvice, resultFindings } from '../../../../../src/dashboard/diagnosis/result-findings.ts';
import { LedgerError } from '../../../../../src/protocol/errors.ts';
import { LARGE_RESULTS_TOPIC, RESULTS_TOPIC } from '../../../../../src/protocol/names.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { DAY, SEGMENT } from '../../storage/retention/backlog/small-disks.ts';
import { idOf, JOBS, LARGE, Results } from './results.ts';

async function reportsOf(jobs: Results) {
  const diagnosed = { retention: new Map([['a', await jobs.ask(Op.diagnose, {})]]) };
  return { problems: resultFindings(diagnosed).map(({ remedy }) => remedy), advice: resultAdvice(diagnosed) };
}

test('results stay for 75 days, and their end is no loss', async () => {
  const jobs = new Results();
  for (const [low, json] of ['"é"', LARGE, ''].entries()) await jobs.finish(low, json);
  jobs.expectSameElsewhere();
  for (const days of [4, 30, 40]) {
    const { endPosition } = jobs.state;
    await jobs.pass(days);
    expect(jobs.state.startPosition()).toBeGreaterThan(endPosition);
    expect(await jobs.results(0, 1, 2)).toEqual(['"é"', LARGE, 'finished']);
  }
  await jobs.pass(4);
  expect(await jobs.ends([0, 1])).toEqual([{ state: 'absent' }, { state: 'absent' }]);
  expect([jobs.packed, jobs.state.keptResults.lost]).toEqual([3, null]);
});

test('a job is finished for as long as its result stays', async () => {
  const jobs = new Results();
  await jobs.ask(Op.jobQueueMark, JOBS);
  await jobs.finish(0, '7');
  const statesAfter = (days: number) => jobs.pass(days).then(() => jobs.ask(Op.jobState, { ...JOBS, id: idOf(0) }));
  expect((await statesAfter(4)).groups).toEqual([{ group: 'g', state: 'finished', notes: { result: '7' } }]);
  expect((await statesAfter(80)).groups).toBeUndefined();
});

test('a copied job without a result is not finished, even when its result would have gone', async () => {
  const jobs = new Results();
  await jobs.ask(Op.jobQueueMark, JOBS);
  jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: 365 * DAY, maxBytes: SEGMENT });
  await jobs.finish(0, '');
  jobs.add(1);
  await jobs.pass(4);
  jobs.place('g', 2);
  const states = () =>
    Promise.all(
      [0, 1].map(async (low) => (await jobs.ask(Op.jobState, { ...JOBS, id: idOf(low) })).groups?.[0]?.state),
    );

  expect(await states()).toEqual(['finished', 'unknown']);
  await jobs.pass(80);
  expect(await states()).toEqual(['finished', 'unknown']);
});

test('a job that has run again has its newest result, whatever the sizes', async () => {
  const jobs = new Results();
  const runs = [
    [LARGE, '1'],
    ['1', LARGE],
    ['1', '2'],
  ];
  for (const [low, results] of runs.entries()) for (const json of results) await jobs.finish(low, json);
  await jobs.pass(4);
  expect(await jobs.results(0, 1, 2)).toEqual(['1', LARGE, '2']);
});

test.each(['on', 'off'])('a note is newer than a packed result of its job (packing is %s)', async (packing) => {
  const jobs = new Results();
  await jobs.finish(0, '1');
  await jobs.pass(4);
  if (packing === 'off') jobs.keep(3, 1);
  await jobs.finish(0, '2');
  expect(await jobs.results(0)).toEqual(['2']);
  await jobs.closeSegment();
  expect(await jobs.results(0)).toEqual(['2']);
  jobs.expectSameElsewhere();
});

test('a quiet cluster writes nothing for the results of its open segment', async () => {
  const jobs = new Results();
  await jobs.finish(0, '1');
  await jobs.check(10);
  expect([jobs.state.topics.hidden(), await jobs.results(0)]).toEqual([[], ['1']]);
});

test('a quota of one byte turns packing off, until it is removed', async () => {
  const jobs = new Results();
  jobs.keep(3, 1);
  await jobs.finish(0, '0');
  jobs.run({ type: 'retentionRemove', name: RESULTS_TOPIC });
  await jobs.finish(1, '1');
  await jobs.pass(4);
  expect([await jobs.results(0, 1), jobs.state.keptResults.lost]).toEqual([['absent', '1'], null]);
});

test.each([
  { logDays: 0, maxBytes: 1, result: 'absent' },
  { logDays: 1, maxBytes: 1, result: 'absent' },
  { logDays: 90, maxBytes: SEGMENT, result: '0' },
])(
  'the quota alone decides about packing, in a log of $logDays days that is trimmed by size',
  async ({ logDays, maxBytes, result }) => {
    const jobs = new Results();
    jobs.run({ type: 'setSetting', name: 'retentionMs', value: logDays * DAY });
    jobs.run({ type: 'setSetting', name: 'retentionBytes', value: 4 * SEGMENT });
    jobs.keep(75, maxBytes);
    await jobs.finish(0, '0');
    for (let rounds = 0; rounds < 5; rounds++) await jobs.closeSegment();
    expect([await jobs.results(0), jobs.state.keptResults.lost]).toEqual([[result], null]);
  },
);

test('a lower retentionBytes holds, also if no further result comes', async () => {
  const jobs = new Results({ segments: 1_000 });
  for (let low = 0; low < 12; low++) {
    await jobs.finish(low, JSON.stringify('x'.repeat(30_000)));
    await jobs.pass(4);
  }
  jobs.run({ type: 'setSetting', name: 'retentionBytes', value: 4 * SEGMENT });
  await jobs.closeSegment();
  expect(jobs.state.endPosition - jobs.state.startPosition()).toBeLessThanOrEqual(4 * SEGMENT);
});

test('a result that packing does not find counts as lost', async () => {
  const jobs = new Results();
  await jobs.finish(0, '0');
  vi.spyOn(jobs.broker.ids, 'findKey').mockReturnValueOnce({ positions: [], restBefore: null });
  await jobs.pass(4);
  expect([await jobs.results(0), jobs.state.keptResults.lost]).toMatchObject([
    ['absent'],
    { total: 1, cause: 'unpacked' },
  ]);
});

test.each([
  ['the disk', 100, 0, 5 * SEGMENT],
  ['retentionBytes', 100, 20 * SEGMENT, SEGMENT],
  ['2 GiB', 1e6, 0, 2 ** 31],
])('the default quota is limited by %s', async (_, segments, value, maxBytes) => {
  const jobs = new Results({ segments });
  jobs.run({ type: 'setSetting', name: 'retentionBytes', value });
  await jobs.finish(0, '0');
  await jobs.closeSegment();
  expect((await jobs.ask(Op.diagnose, {})).results).toEqual({
    retentionMs: 75 * DAY,
    maxBytes,
    isDefault: true,
    count: 1,
    keptBytes: 0,
  });
  expect(await jobs.ask(Op.retentionSet, { name: LARGE_RESULTS_TOPIC, retentionMs: DAY, maxBytes })).toBe(
    'BAD_REQUEST',
  );
  jobs.expectSameElsewhere();
});

test.each([0.1, 4])(
  'large results displace only each other, and each loss is reported (%d days apart)',
  async (days) => {
    const jobs = new Results();
    jobs.keep(75, 10_000);
    await jobs.finish(0, '0');
    for (let low = 1; low <= 5; low++) {
      await jobs.finish(low, LARGE);
      await jobs.pass(days);
    }
    for (let trims = 0; trims < 2; trims++) await jobs.pass(4);

    expect(await jobs.results(0, 1, 2, 3, 4, 5)).toEqual(['0', 'absent', 'absent', 'absent', LARGE, LARGE]);
    expect(await reportsOf(jobs)).toEqual({
      problems: [expect.stringMatching(/deleted 3 results.*quota of 10,000 bytes/)],
      advice: [],
    });
    expect(jobs.broker.events).toContain('results deleted early');
    expect(await jobs.ends([1], false)).toEqual([
      { state: 'unknown', reason: expect.stringContaining('quota of 10,000 bytes') },
    ]);
    expect((await jobs.ask(Op.retentionList, {})).retentions).toMatchObject([
      { name: RESULTS_TOPIC, maxBytes: 10_000, keptMessages: 3 },
    ]);
    expect(jobs.drops).toEqual([]);
    jobs.expectSameElsewhere();

    jobs.keep(75, 20_000);
    expect(await reportsOf(jobs)).toEqual({ problems: [], advice: [] });
  },
);

test('a trim by age waits for packing that fails, but not for ever', async () => {
  const jobs = new Results();
  await jobs.finish(0, '0');
  jobs.broker.ids.findKey = () => {
    throw new LedgerError('INTERNAL', 'damaged');
  };
  await jobs.pass(4);
  expect([jobs.deletedSegments, jobs.broker.lastEvents.get('retention waits')?.['reason']]).toEqual([0, 'results']);
  expect(jobs.broker.events.filter((name) => name === 'results not packed')).toHaveLength(1);

  for (let checks = 0; checks < 700 && jobs.deletedSegments === 0; checks++) await jobs.check();
  expect(jobs.state.keptResults.lost).toMatchObject({ total: 1, cause: 'unpacked' });
});

test('a batch that the replica refuses does not move the cursor', async () => {
  const jobs = new Results();
  await jobs.finish(0, '0');
  const { replica } = jobs.broker;
  const propose = replica.propose.bind(replica);
  let tries = 0;
  replica.propose = (type, topicId, ...rest) =>
    jobs.state.topics.isHidden(topicId) && tries++ === 0 ? 'tooManyUncommitted' : propose(type, topicId, ...rest);
  await jobs.pass(4);
  expect([tries, await jobs.results(0)]).toEqual([2, ['0']]);
});

test.each([null, 0])(
  'nearly full disks pack nothing, and trim all the same (retentionDiskPercent %s)',
  async (percent) => {
    const jobs = new Results({ percent, segments: 202 });
    await jobs.finish(0, '0');
    jobs.foreign = [175, 175, 175];
    await jobs.check();
    await jobs.pass(4);
    expect([jobs.packed, await jobs.results(0)]).toEqual([0, ['absent']]);
    expect(await reportsOf(jobs)).toEqual({
      problems: [],
      advice: [expect.stringMatching(/deleted 1 result .*before they were copied/)],
    });
  },
);

test('packed results count as consumed on crowded disks', async () => {
  const jobs = new Results({ segments: 202 });
  await jobs.finish(0, '0');
  for (let rounds = 0; rounds < 2; rounds++) await jobs.closeSegment();
  jobs.place('stream', 16, 2);
  jobs.foreign = [155, 155, 155];
  await jobs.check();
  expect([jobs.state.retained.size, await jobs.results(0)]).toEqual([1, ['0']]);
});

test('old messages are deleted on time, even if most of the log is results', async () => {
  const jobs = new Results({ segments: 1_000 });
  for (let low = 0; low < 12; low++) {
    await jobs.finish(low, JSON.stringify('x'.repeat(30_000)));
    await jobs.pass(4);
    expect(jobs.state.topics.named('jobs')?.queues[0]?.messageCount).toBe(0);
  }
  expect(jobs.state.retained.bytes).toBeGreaterThan(4 * SEGMENT);
});

test('16 consecutive jobs share a search of the kept results', async () => {
  const jobs = new Results();
  const lows = Array.from({ length: 32 }, (_, low) => low);
  for (const low of lows) await jobs.finish(low, `${low}`);
  await jobs.pass(4);

  const findKey = vi.spyOn(jobs.broker.ids, 'findKey');
  expect(await jobs.results(...lows)).toEqual(lows.map(String));
  expect(findKey.mock.calls.filter(([topicId]) => jobs.state.topics.isHidden(topicId))).toHaveLength(2);
});
