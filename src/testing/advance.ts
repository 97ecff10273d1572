/**
 * Moves the time of the test broker forwards. Only its wall clock and its log time jump, as after a sleep of the machine.
 * The monotonic clock goes on, so no connection, session or request times out.
 *
 * Time stops whenever something is due, until the workers have handled it. In a single step, schedules would miss
 * occurrences, jobs would expire before their worker saw them, and retries and successors would count from its end.
 */
import { MAX_SEND_DELAY_MS } from '../base/delay-table.ts';
import type { Broker } from '../broker/broker.ts';
import { UNTIL_RESUMED } from '../broker/jobs/controls/state/group-controls.ts';
import { stateOfCheckpoint } from '../broker/jobs/job-state.ts';
import { KeyIndex } from '../broker/jobs/pop/by-key/key-index.ts';
import type { KnownConsumer } from '../broker/jobs/pop/consumers/consumer-registry.ts';
import type { Checkpoint } from '../broker/jobs/pop/state/checkpoints.ts';
import type { PopQueue } from '../broker/jobs/pop/state/pop-queue.ts';
import { isRunning } from '../broker/sending/schedules/state/schedules.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import { milliseconds } from '../client/options/field.ts';
import { NodeClock } from '../io/node/clock.ts';
import { StoppableClock } from '../io/stoppable-clock.ts';
import { sleep } from '../io/waits.ts';
import { LedgerError } from '../protocol/errors.ts';
import type { Replica } from '../replica/replica.ts';
import type { Server } from '../server/replica-server.ts';

const STEP = milliseconds(0, MAX_SEND_DELAY_MS);
const POLL_MS = 1;
const WORKERS_TIMEOUT_MS = 10_000;
const DUE_TIMEOUT_MS = 30_000;
/** A worker that has no job, and asks for none for this time, is paused. */
const SILENCE_MS = 500;
/** For each cause. A stop takes some milliseconds, and a schedule can have millions of occurrences in one call. */
const MAX_STOPS = 100;

/** Its wall clock is the later of the system's and its own, so a test may also move a fake `Date` by the same time. */
export class TestClock extends StoppableClock {
  /** The own wall clock minus the monotonic one. */
  #offsetMs = Number.NEGATIVE_INFINITY;

  override wallMs(): number {
    return Math.max(super.wallMs(), Math.floor(this.monotonicMs() + this.#offsetMs));
  }

  jumpTo(wallMs: number): void {
    this.#offsetMs = wallMs - this.monotonicMs();
  }
}

interface Parts {
  readonly broker: Broker;
  readonly replica: Replica;
  readonly state: BrokerStateMachine;
}

/** A log time at which something is due. */
interface Stop {
  readonly cause: string;
  readonly dueMs: number;
}

/** @throws LedgerError BAD_REQUEST, CLOSED, DEADLINE_EXCEEDED */
export async function advance(server: Server, clock: TestClock, ms: number): Promise<void> {
  // Only the steps count. The real time between them would cut off the last link of a chain of delays.
  let leftMs = STEP.read(ms, 'the time for advance()');
  const workers = new WorkerWatch(server, clock);
  const stopsMade = new Map<string, number>();
  const madeFor = (cause: string): number => stopsMade.get(cause) ?? 0;
  let steppedMs = 0;

  await workers.settled();
  do {
    const stops = [
      ...(await brokerStops(partsOf(server))),
      ...retryStops(partsOf(server), steppedMs),
      ...limitStops(partsOf(server), steppedMs),
    ];
    // A job may have begun meanwhile. The step would end its reservation, and it would run twice.
    if (!workers.isAtRest(partsOf(server))) {
      await workers.settled();
      continue;
    }

    const [next] = stops.filter(({ cause }) => madeFor(cause) < MAX_STOPS).sort((a, b) => a.dueMs - b.dueMs);
    if (next !== undefined) stopsMade.set(next.cause, madeFor(next.cause) + 1);

    const { broker, replica } = partsOf(server);
    const fromMs = replica.logTimeMs();
    const stepMs = Math.min(leftMs, Math.max(0, (next?.dueMs ?? Number.POSITIVE_INFINITY) - fromMs));
    clock.jumpTo(fromMs + stepMs);
    replica.clocks.stepNow();
    broker.timeStepped();
    steppedMs = replica.logTimeMs();
    // A fake `Date` can make the step longer.
    leftMs -= Math.max(stepMs, steppedMs - fromMs);

    const isDelivered = async (): Promise<boolean> =>
      (await brokerStops(partsOf(server))).every(({ dueMs }) => dueMs > steppedMs);
    await until(
      isDelivered,
      DUE_TIMEOUT_MS,
      'due messages are not in their queues: check that their topics are writable',
    );
    await workers.settled();
  } while (leftMs > 0);
}

/** Its first wait also lets the clients in this process read the new time. */
async function until(isDone: () => boolean | Promise<boolean>, timeoutMs: number, cause: string): Promise<void> {
  // The broker's clock drops its timers at stop().
  const clock = new NodeClock();
  const endMs = clock.monotonicMs() + timeoutMs;
  do {
    if (clock.monotonicMs() > endMs) throw new LedgerError('DEADLINE_EXCEEDED', `after ${timeoutMs} ms, ${cause}`);
    await sleep(clock, POLL_MS);
  } while (!(await isDone()));
}

function partsOf({ broker, replica, stateMachine: state }: Server): Parts {
  if (broker?.ready !== true || replica === null || state === null)
    throw new LedgerError('CLOSED', 'the test broker is stopped');
  return { broker, replica, state };
}

/** The times at which the broker acts by itself. */
async function brokerStops({ broker, state }: Parts): Promise<Stop[]> {
  const stops = [{ cause: 'delays', dueMs: await broker.firstDueMs() }];
  for (const row of state.schedules.rows()) {
    if (isRunning(row)) stops.push({ cause: `schedule ${row.topicId} ${row.name}`, dueMs: row.nextDueMs });
  }
  for (const group of broker.popConsumers.groups()) {
    const dueMs = state.controls.of(group)?.pause?.untilMs ?? UNTIL_RESUMED;
    if (dueMs !== UNTIL_RESUMED) stops.push({ cause: 'pauses', dueMs });
  }
  return stops;
}

/** @param afterMs a retry that was due by then has no worker */
function retryStops(parts: Parts, afterMs: number): Stop[] {
  return checkpointsOf(parts)
    .filter(({ invisibleUntilMs, isSleeping }) => invisibleUntilMs > afterMs && !isSleeping)
    .map(({ invisibleUntilMs }) => ({ cause: 'retries', dueMs: invisibleUntilMs }));
}

/**
 * The times at which the rate of a group or of a key allows the next job, or the back-off of a key ends.
 * @param afterMs a limit that was open by then has no job or no worker
 */
function limitStops(parts: Parts, afterMs: number): Stop[] {
  const stops = queuesOf(parts).map((queue) => ({
    cause: `keys of ${queue.group}`,
    dueMs: KeyIndex.of(queue)?.nextChangeMs ?? 0,
  }));
  for (const group of parts.broker.popConsumers.groups()) {
    for (const [topic, share] of parts.state.controls.of(group)?.limits ?? []) {
      // Counted from the last delivery: by now the rate may allow a job whose worker is not woken yet.
      const [, chargedMs] = share.bucket;
      if (share.hasRate) stops.push({ cause: `rate ${group} ${topic}`, dueMs: chargedMs + share.waitMs(1, chargedMs) });
    }
  }
  return stops.filter(({ dueMs }) => dueMs > afterMs);
}

function queuesOf({ broker, state }: Parts): PopQueue[] {
  return broker.popConsumers.groups().flatMap((group) => [...(state.pop.queuesOf(group)?.values() ?? [])]);
}

function checkpointsOf(parts: Parts): Checkpoint[] {
  return queuesOf(parts).flatMap(({ checkpoints }) => [...checkpoints.values()]);
}

/** Tells when the workers have handled all jobs that they can get. */
class WorkerWatch {
  readonly #server: Server;
  readonly #clock: TestClock;
  /** When each worker was first seen without a pop, and its last pop then. Monotonic times. */
  readonly #silences = new Map<KnownConsumer, { readonly poppedMs: number; readonly sinceMs: number }>();

  constructor(server: Server, clock: TestClock) {
    this.#server = server;
    this.#clock = clock;
  }

  /** An entry wakes pops only in a later turn, so two looks in a row must find the same log. */
  settled(): Promise<void> {
    let restIndex: number | null = null;
    const isSettled = (): boolean => {
      const parts = partsOf(this.#server);
      const before = restIndex;
      restIndex = this.isAtRest(parts) ? parts.state.appliedIndex : null;
      return restIndex !== null && restIndex === before;
    };
    return until(isSettled, WORKERS_TIMEOUT_MS, 'a worker still has a job: advance() needs all handlers to end');
  }

  /** An entry that is not applied yet may hand out a job. */
  isAtRest(parts: Parts): boolean {
    if (!parts.replica.allApplied() || checkpointsOf(parts).some((each) => isWithWorker(parts, each))) return false;

    const { popConsumers } = parts.broker;
    const groups = popConsumers.groups().filter((group) => !parts.state.controls.isPaused(group));
    return groups.every((group) => popConsumers.of(group).every((each) => this.#waits(parts, group, each)));
  }

  /** Whether a consumer has found no job in any of its topics, or does not ask by itself. */
  #waits({ broker }: Parts, group: string, consumer: KnownConsumer): boolean {
    const { session, poppedMs, topics } = consumer;
    if (session === null || !consumer.isOpenWorker) return true;

    const pops = broker.popsOf(session).filter(({ request }) => request.group === group);
    if (pops.some(({ state }) => state !== 'parked')) return false;
    if ([...topics].every((topic) => pops.some(({ request }) => request.topic === topic))) return true;

    const nowMs = this.#clock.monotonicMs();
    const known = this.#silences.get(consumer);
    if (known?.poppedMs === poppedMs) return nowMs - known.sinceMs >= SILENCE_MS;
    this.#silences.set(consumer, { poppedMs, sinceMs: nowMs });
    return false;
  }
}

/** The reservation of a job may end if the test itself has taken it, or the connection of its worker is closed. */
function isWithWorker({ broker, replica }: Parts, checkpoint: Checkpoint): boolean {
  const holder = broker.popConsumers.holderOf(checkpoint);
  const isAlive = holder !== undefined && holder.kind !== 'manual' && holder.session?.closed !== true;
  return isAlive && stateOfCheckpoint(checkpoint, replica.logTimeMs()) === 'inProgress';
}
