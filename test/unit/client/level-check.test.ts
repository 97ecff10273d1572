import { expect, test } from 'vitest';
import { LevelCheck } from '../../../src/client/level-check.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { Op, type RequestOp, type ResponseBody } from '../../../src/protocol/operations.ts';
import { ManualClock } from '../../tools/support/manual-clock.ts';

type Answer = ResponseBody<'topicList'> | LedgerError;
const AT_13: Answer = { topics: [], seals: true, fences: true };
const AT_12: Answer = { topics: [], seals: true };

/** A connection to a broker that answers each probe after 1 ms. `ended` has each sent operation, or its refusal. */
function connection(answer: () => Answer, hello: { readonly routeVersions?: boolean } = { routeVersions: true }) {
  const clock = new ManualClock();
  const seen = { probes: 0, ended: [] as (RequestOp | string)[] };
  const limits = { maxFrameBytes: 1, maxBatchBytes: 1, sendWindowBytes: 1 };
  const greeting = { version: 1, clusterId: 'c', brokerName: 'a', replicaId: 1, ...limits, ...hello };
  const check = new LevelCheck(clock, greeting, (_, answered) => {
    seen.probes++;
    clock.setTimer(1, () => {
      const given = answer();
      if (given instanceof LedgerError) answered(given, null);
      else answered(null, given);
    });
  });
  const ask = (...ops: RequestOp[]): void => {
    for (const op of ops)
      check.admit({ op, send: () => seen.ended.push(op), refuse: ({ message }) => seen.ended.push(message) });
  };
  return { check, clock, seen, ask };
}

test('a leader at level 13 is asked once, and gets the requests in their order', async () => {
  const { clock, seen, ask } = connection(() => AT_13);
  ask(Op.route, Op.pop, Op.popEnd, Op.send);
  expect(seen.ended).toEqual([Op.route]);

  await clock.run(1);
  ask(Op.groupJoin);
  expect(seen).toEqual({ probes: 1, ended: [Op.route, Op.pop, Op.popEnd, Op.send, Op.groupJoin] });
});

test('a lower level is refused with the step, which an operator can take on the same connection', async () => {
  let answer = AT_12;
  const { clock, seen, ask } = connection(() => answer);
  ask(Op.send, Op.raftStatus);
  await clock.run(3_000);
  const refusal = expect.stringMatching(/FEATURE_LEVEL.*group a .* held below feature level 13.*cluster upgrade/);
  expect(seen.ended.splice(0)).toEqual([refusal, Op.raftStatus]);

  ask(Op.featureLevelRaise);
  answer = AT_13;
  ask(Op.send);
  await clock.run(1);
  expect(seen.ended).toEqual([Op.featureLevelRaise, Op.send]);
});

test('requests wait for the first raise of a new broker group', async () => {
  const answers = [AT_12, AT_12, AT_13];
  const { clock, seen, ask } = connection(() => answers.shift() as Answer);
  ask(Op.topicPut);
  await clock.run(1_000);
  expect(seen.ended).toEqual([Op.topicPut]);
});

test('a follower is checked when it leads', async () => {
  let answer: Answer = new LedgerError('NOT_LEADER');
  const { clock, seen, ask } = connection(() => answer);
  ask(Op.pull, Op.pop);
  await clock.run(1);
  answer = AT_12;
  ask(Op.pop);
  await clock.run(3_000);
  expect(seen.ended).toEqual([
    Op.pull,
    expect.stringContaining('NOT_LEADER'),
    expect.stringContaining('FEATURE_LEVEL'),
  ]);
});

test('a release that its hello reveals is refused at once', () => {
  const { seen, ask } = connection(() => AT_13, {});
  ask(Op.route, Op.raftStatus);
  expect(seen).toEqual({ probes: 0, ended: [Op.route, expect.stringMatching(/before 0\.7\.0.*upgrade its brokers/)] });
});

test('the search for another leader does not wait for a probe', () => {
  const { seen, ask } = connection(() => AT_13);
  ask(Op.send, Op.route);
  expect(seen.ended).toEqual([Op.route]);
});

test('the end of the connection ends the requests that wait between two probes', async () => {
  const { check, clock, seen, ask } = connection(() => AT_12);
  ask(Op.send);
  await clock.run(100);
  check.close(new LedgerError('CONNECTION_LOST'));
  await clock.run(3_000);
  expect(seen).toEqual({ probes: 1, ended: [expect.stringContaining('CONNECTION_LOST')] });
});
