import { expect, test } from 'vitest';
import { Op } from '../../src/protocol/operations.ts';
import { BrokerHarness } from '../support/fake-broker.ts';

/** Three sessions ask for two lists each, and the leader confirms all requests together. */
function asked(queues: number) {
  const leader = BrokerHarness.ready({ T: queues });
  const deferred: (() => void)[] = [];
  leader.clock.runDeferred();
  leader.clock.defer = (resume) => void deferred.push(resume);
  const sessions = [leader.session(), leader.session(), leader.session()] as const;
  for (const session of sessions) for (let i = 0; i < 2; i++) leader.request(session, Op.groupList, {});
  leader.replica.settle();
  const answered = (): number[] => sessions.map(({ answers }) => answers.size);
  const turns = (count: number): number[] => {
    for (let turn = 0; turn < count; turn++) for (const resume of deferred.splice(0)) resume();
    return answered();
  };
  return { leader, sessions, answered, turns };
}

test('lists of a small state are answered at once', () => {
  expect(asked(8).answered()).toEqual([2, 2, 2]);
});

test('lists of a large state get a turn each, and the sessions take turns', () => {
  const { answered, turns } = asked(30_000);
  expect([answered(), turns(3), turns(2)]).toEqual([
    [1, 0, 0],
    [2, 1, 1],
    [2, 2, 2],
  ]);
});

test('a congested session holds up no other, and a closed one gets no list', () => {
  const { leader, sessions, turns } = asked(30_000);
  const [slow, gone] = sessions;
  slow.congested = true;
  leader.broker.closed(gone);
  expect(turns(10)).toEqual([1, 0, 2]);
  slow.congested = false;
  leader.broker.drained(slow);
  expect(turns(1)).toEqual([2, 0, 2]);
});
