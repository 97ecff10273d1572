import { expect, test } from 'vitest';
import { Op } from '../../../../src/protocol/operations.ts';
import { BrokerHarness } from '../../../tools/support/fake-broker.ts';

/** Three sessions ask for two lists each, and the leader confirms all requests together. */
function asked(stepsPerTurn: number) {
  const leader = BrokerHarness.ready({ T: 8 });
  leader.clock.runDeferred();
  leader.turn.steps = stepsPerTurn;
  const sessions = [leader.session(), leader.session(), leader.session()] as const;
  for (const session of sessions) for (let i = 0; i < 2; i++) leader.request(session, Op.groupList, {});
  leader.replica.settle();
  const answered = (): number[] => sessions.map(({ answers }) => answers.size);
  const turns = (count: number): number[] => {
    for (let turn = 0; turn < count; turn++) leader.clock.endTurn();
    return answered();
  };
  return { leader, sessions, answered, turns };
}

test('lists are answered at once while there is budget', () => {
  expect(asked(100).answered()).toEqual([2, 2, 2]);
});

test('lists that use up the budget get a turn each, and the sessions rotate', () => {
  const { answered, turns } = asked(1);
  expect([answered(), turns(3), turns(3)]).toEqual([
    [0, 0, 0],
    [1, 1, 1],
    [2, 2, 2],
  ]);
});

test('a congested session holds up no other, and a closed one gets no list', () => {
  const { leader, sessions, turns } = asked(1);
  const [slow, gone] = sessions;
  slow.congested = true;
  gone.closed = true;
  expect(turns(10)).toEqual([0, 0, 2]);
  slow.congested = false;
  leader.broker.drained(slow);
  expect(turns(2)).toEqual([2, 0, 2]);
});
