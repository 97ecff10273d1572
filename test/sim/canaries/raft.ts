import { Dispatcher } from '../../../src/broker/handlers.ts';
import { CommitLog } from '../../../src/log/commit-log.ts';
import { Op, type RequestOp } from '../../../src/protocol/operations.ts';
import { Election } from '../../../src/raft/election.ts';
import { Quorum } from '../../../src/raft/quorum.ts';
import { Applier } from '../../../src/replica/applier.ts';
import { ReadBarriers } from '../../../src/replica/read-barriers.ts';
import { type Canary, patch } from './canary.ts';

/** Other operations keep their barrier: without it, they would be found first, by other checkers. */
function withoutBarrier(op: RequestOp): () => void {
  let isSkipped = false;
  const removeDispatch = patch(
    Dispatcher.prototype,
    'dispatch',
    (original) =>
      function (this: Dispatcher, ...[session, request]: Parameters<Dispatcher['dispatch']>) {
        isSkipped = request.op === op;
        original.call(this, session, request);
        isSkipped = false;
      },
  );
  const removeAdd = patch(
    ReadBarriers.prototype,
    'add',
    (original) =>
      function (this: ReadBarriers, done: (ok: boolean) => void) {
        if (isSkipped) done(true);
        else original.call(this, done);
      },
  );
  return () => {
    removeAdd();
    removeDispatch();
  };
}

/** Bugs in consensus. */
export const RAFT_CANARIES: readonly Canary[] = [
  {
    name: 'one replica is a majority',
    breaks: 'Raft: commit and election need a majority',
    caughtBy: [
      'two leaders',
      'not synced',
      'uncommitted shown',
      'lost',
      'state differs',
      'readers disagree',
      'AssertionError',
    ],
    plant: () =>
      patch(
        Quorum.prototype,
        'reached',
        () =>
          function (this: Quorum, values: Float64Array) {
            return Math.max(...this.voters.map((id) => values[id] as number));
          },
      ),
  },
  {
    name: 'a vote goes to a log that is behind',
    breaks: 'Raft 5.4.1: only to a log at least as up-to-date',
    caughtBy: [
      'LogDiverged',
      'lost',
      'state differs',
      'uncommitted shown',
      'readers disagree',
      'AssertionError',
      'Error',
      'not live',
      'went back',
    ],
    faults: ['isolate', 'halves'],
    plant: () => patch(Election.prototype, 'mayGrant', () => () => true),
  },
  {
    name: 'a conflicting tail is not truncated',
    breaks: 'Raft 5.3: conflicting entries are deleted',
    caughtBy: ['Error', 'AssertionError', 'state differs', 'lost', 'not identical', 'not live'],
    faults: ['isolate', 'halves'],
    plant: () => patch(CommitLog.prototype, 'truncateFrom', () => () => Promise.resolve()),
  },
  {
    name: 'a deposed leader answers from memory which offset was committed',
    breaks: 'offsets are read through ReadIndex',
    caughtBy: ['offset gone back'],
    faults: ['isolate', 'halves'],
    plant: () => withoutBarrier(Op.offsetFetch),
  },
  {
    name: 'a deposed leader answers from memory that there is no such message',
    breaks: 'messages are looked up through ReadIndex',
    caughtBy: ['not found'],
    faults: ['isolate', 'halves'],
    plant: () => withoutBarrier(Op.messageGet),
  },
  {
    name: "the leader's disk alone commits",
    breaks: 'on a majority, and nothing before the commit index is shown',
    caughtBy: ['uncommitted shown', 'not synced'],
    plant: () => {
      const majority = Quorum.prototype.reached;
      const removeTally = patch(
        Quorum.prototype,
        'tally',
        () =>
          function (this: Quorum, votes: Float64Array) {
            return majority.call(this, votes) >= 1 ? 'won' : 'open';
          },
      );
      const removeReached = patch(
        Quorum.prototype,
        'reached',
        () =>
          function (this: Quorum, values: Float64Array) {
            return Math.max(...this.voters.map((id) => values[id] as number));
          },
      );
      return () => {
        removeReached();
        removeTally();
      };
    },
  },
  {
    name: 'one entry more than committed is applied',
    breaks: 'Raft, figure 2: lastApplied stays at or below commitIndex',
    caughtBy: [
      'went back',
      'uncommitted shown',
      'not synced',
      'state differs',
      'AssertionError',
      'Error',
      'LogCorrupt',
    ],
    plant: () => {
      const removers = (['commit', 'commitSoon'] as const).map((method) =>
        patch(
          Applier.prototype,
          method,
          (original) =>
            function (this: Applier, commitIndex: number) {
              original.call(this, commitIndex + 1);
            },
        ),
      );
      return () => {
        for (const remove of removers) remove();
      };
    },
  },
];
