/** Lists of jobs after an outage. They have the same size in both runs. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { readU32 } from '../../src/base/bytes.ts';
import type { QueueState } from '../../src/broker/admin/topics/state/topics.ts';
import { Phase } from '../../src/broker/jobs/pop/state/checkpoints.ts';
import { BUCKET_MS, bucketOf } from '../../src/broker/sending/delay/state/timer-wheel.ts';
import { encodeCommand } from '../../src/broker/state/commands.ts';
import type { UnitBatch } from '../../src/log/indexes/consume-queue-types.ts';
import { Op, type RequestOp, type Requests, type Responses } from '../../src/protocol/operations.ts';
import { EntryType } from '../../src/replica/types.ts';
import { delayed } from '../../test/tools/support/broker/timer-harness.ts';
import { type BrokerHarness, makeBatch } from '../../test/tools/support/fake-broker.ts';
import { leaderOf } from './client-cases.ts';
import type { Case } from './sizes.ts';
import { times } from './states.ts';

const RETRIES = 150_000;
const TIMERS = 1_000_000;
const PER_BATCH = 100;
const ENTRIES_PER_RUN = 64;
const LOG_BYTES = 64 * 2 ** 20;
const JOBS = { topic: 't0', group: 'g' };
const FIRST_PAGE = { ...JOBS, limit: 200, after: [] };

/** All retries are in one queue, with due times in no order. */
function withRetries(): BrokerHarness {
  const leader = leaderOf(1, 1);
  const { machine, replica } = leader;
  const log = new Uint8Array(LOG_BYTES);
  log.set(replica.log);
  Object.assign(replica, { log });
  for (let idLow = 0; idLow < RETRIES; idLow += PER_BATCH)
    leader.sent(leader.session(), 't0', 0, makeBatch({ count: PER_BATCH, idLow }));
  const failure = {
    type: 'popFail',
    receipt: ['g', 1, 0, 0, 0],
    invisibleMs: 0,
    member: 'worker',
    reason: 'Error: status 503',
  } as const;
  const body = encodeCommand(failure);
  replica.propose(EntryType.command, 0, 0, readU32(body, 0), body);
  replica.settle();
  const [dueMs, position] = [replica.logTimeMs() + 60_000, replica.positions.at(-1)];
  const retries = times(RETRIES, (i) => [
    -1 - i,
    i,
    1,
    dueMs + ((i * 7_919) % RETRIES),
    0,
    [0],
    Phase.failed,
    1,
    0,
    position,
  ]);
  machine.groups.setOffset('g', 1, 0, 0);
  machine.pop.unpack([['g', 1, 0, RETRIES, retries]]);
  return leader;
}

/** All timers are in one bucket, in no order. Their index is computed: a real one is not in the heap either. */
function withTimers(): BrokerHarness {
  const leader = leaderOf(1, 1);
  const { machine, replica } = leader;
  const deliverAt = (bucketOf(replica.logTimeMs()) + 24) * BUCKET_MS;
  const batch = delayed({ deliverAt });
  leader.sent(leader.session(), 't0', 0, batch);
  machine.groups.setOffset('g', 1, 0, 0);
  const queue = machine.timers.wheel.known(bucketOf(deliverAt)) as QueueState;
  const [position, sizeBytes] = [
    replica.positions.at(-1) as number,
    machine.endPosition - (replica.positions.at(-1) as number),
  ];
  queue.nextOffset = TIMERS;
  queue.openIndex().readUnits = (from: number, max: number, into: UnitBatch): number => {
    into.length = Math.min(max, TIMERS - from);
    for (let i = 0; i < into.length; i++) {
      into.baseOffset[i] = from + i;
      into.logTimeMs[i] = deliverAt + (((from + i) * 7_919) % TIMERS);
    }
    into.position.fill(position);
    into.sizeBytes.fill(sizeBytes);
    into.count.fill(1);
    return into.length;
  };
  return leader;
}

/** The fake clock stands still, so a request does all its work instead of ending after a second. */
function asking<O extends RequestOp>(
  make: () => BrokerHarness,
  op: O,
  body: Requests[O],
  isRight: (answer: Responses[O]) => boolean,
): Case {
  return () => {
    const leader = make();
    const { clock, replica } = leader;
    const session = leader.session();
    clock.runDeferred();
    clock.defer = setImmediate;
    return (watch) =>
      watch.turnsOf(async () => {
        const id = leader.request(session, op, body);
        while (!session.answers.has(id)) {
          await nextTurn();
          replica.commit(Math.min(replica.appliedIndex() + ENTRIES_PER_RUN, replica.positions.length));
        }
        const answer = session.answers.get(id) as Responses[O];
        if (!isRight(answer)) throw new Error(`the answer is ${JSON.stringify(answer).slice(0, 200)}`);
      });
  };
}

const hasRows =
  (count: number) =>
  ({ jobs }: Responses[typeof Op.jobList]): boolean =>
    jobs?.length === count;

export const JOB_CASES: Record<string, Case> = {
  'jobs: a page of 150,000 retries': asking(
    withRetries,
    Op.jobList,
    { ...FIRST_PAGE, state: 'retrying' },
    hasRows(200),
  ),
  'jobs: search of 150,000 errors': asking(
    withRetries,
    Op.jobList,
    { ...FIRST_PAGE, state: 'retrying', error: '404' },
    hasRows(0),
  ),
  'jobs: count of 150,000 retries': asking(withRetries, Op.jobCount, JOBS, ({ retrying }) => retrying === RETRIES),
  'jobs: start of 150,000 retries': asking(
    withRetries,
    Op.jobRetriesRun,
    { ...JOBS, upTo: 0 },
    ({ started }) => started === RETRIES,
  ),
  'jobs: a page of 1,000,000 timers': asking(withTimers, Op.jobList, { ...FIRST_PAGE, state: 'delayed' }, hasRows(200)),
  'jobs: count of 1,000,000 timers': asking(withTimers, Op.jobCount, JOBS, ({ delayed }) => delayed === TIMERS),
};
