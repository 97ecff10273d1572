/** Work that time causes, not a request or an entry. It runs on the real event loop. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { MAX_DELAY_LEVELS } from '../../src/base/delay-table.ts';
import type { BrokerContext } from '../../src/broker/context.ts';
import { StateLimits } from '../../src/broker/limits.ts';
import type { WaitingReferences } from '../../src/broker/sending/delay/waiting-references.ts';
import { type Command, encodeCommand } from '../../src/broker/state/commands.ts';
import { RetentionPlanner } from '../../src/broker/storage/retention/extended/retention-planner.ts';
import { resolveConfig } from '../../src/config.ts';
import { nodeIo } from '../../src/io/node/io.ts';
import { NodeScheduler } from '../../src/io/node/scheduler.ts';
import { EntryType } from '../../src/replica/types.ts';
import { ServerMetrics } from '../../src/server/monitoring/server-metrics.ts';
import { TimerHarness } from '../../test/tools/support/broker/timer-harness.ts';
import { leaderOf } from './client-cases.ts';
import type { Case } from './sizes.ts';
import { emptyQueues } from './state-cases.ts';
import {
  fillOffsets,
  fillRetained,
  fillSegments,
  NOW_MS,
  queuesOf,
  SEGMENT_BYTES,
  stateWith,
  times,
} from './states.ts';

const { maxExtendedRetentions } = StateLimits;
/** Due batches in each delay level. They have no limit; this many fit into the fake replica's log. */
const DUE_PER_LEVEL = 2_048;
const LOG_BYTES = 64 * 2 ** 20;

/** Each topic has received messages, and two groups have consumed them. */
const scrape: Case = (size) => {
  const { machine, broker } = leaderOf(size.topics, size.queues / size.topics);
  fillOffsets(machine, size, 10);
  const metrics = new ServerMetrics(resolveConfig({ flags: {} }), nodeIo(), () => undefined);
  metrics.watch({
    state: 'running',
    missing: [],
    recovered: null,
    stateMachine: machine,
    replica: null,
    broker,
    gateway: null,
  });
  for (const { name } of machine.topics.public()) {
    metrics.broker.messagesIn(name, 1, 100);
    for (const group of ['group-0', 'group-1']) metrics.broker.messagesOut(name, group, 1, 100);
  }
  return (watch) => watch.turnsOf(() => metrics.scrape());
};

const indexFlush: Case = async ({ topics, queues }) => {
  const indexes = await emptyQueues();
  for (const queue of queuesOf(stateWith(topics, queues / topics, indexes)))
    queue.openIndex().append(0, 4_096, NOW_MS, 100, 1, 0);
  return (watch) => watch.turnsOf(() => indexes.flush(Number.POSITIVE_INFINITY).then(() => indexes.sync()));
};

/**
 * All copies are before the trim, and have to be copied again. The queues have no units in the log, so no read ends a
 * turn.
 */
const trimPlanning: Case = (size) => {
  const state = stateWith(maxExtendedRetentions, size.queues / maxExtendedRetentions);
  fillRetained(state, size, 2 ** 40);
  fillSegments(state, 1);
  const context = {
    state,
    scheduler: new NodeScheduler(),
    replica: { logTimeMs: () => NOW_MS },
  } as unknown as BrokerContext;
  const planner = new RetentionPlanner(context, { of: () => [] } as unknown as WaitingReferences);
  const room = { maxUnits: StateLimits.maxRetainedUnits, unreadBytes: 0 };
  return (watch) => watch.turnsOf(() => planner.plan(2 ** 41, SEGMENT_BYTES, room));
};

/** As after an outage. */
const dueMessages: Case = async (size) => {
  const each = size.of(DUE_PER_LEVEL);
  const timers = new TimerHarness();
  const { replica, clock } = timers.broker;
  const log = new Uint8Array(LOG_BYTES);
  log.set(replica.log);
  Object.assign(replica, { log });
  const setLevels: Command = { type: 'delayLevelsSet', delaysMs: times(MAX_DELAY_LEVELS, () => 1_000) };
  timers.command(setLevels);
  for (let level = 1; level <= MAX_DELAY_LEVELS; level++) for (let i = 0; i < each; i++) timers.send({ level });
  await timers.settle();
  clock.defer = setImmediate;
  return (watch) =>
    watch.turnsOf(async () => {
      replica.passTime(1_000);
      // This entry wakes the levels, and advances the log time of the state, so that none waits for the entries of
      // another.
      replica.propose(EntryType.command, 0, 0, 0, encodeCommand(setLevels));
      while (timers.delivered() < MAX_DELAY_LEVELS * each) {
        await nextTurn();
        if (!replica.allApplied()) replica.commit(replica.appliedIndex() + 1);
      }
    });
};

export const BACKGROUND_CASES: Record<string, Case> = {
  'scrape of all topics and lags': scrape,
  'flush and sync of all index files': indexFlush,
  'planning what to retain before a trim': trimPlanning,
  'messages are due in all delay levels': dueMessages,
};
