/**
 * Moves the time of the test broker forwards. Only its wall clock and its log time jump, as after a sleep of the machine.
 * The monotonic clock goes on, so no connection, session or request times out.
 */
import { MAX_SEND_DELAY_MS } from '../base/delay-table.ts';
import type { Broker } from '../broker/broker.ts';
import { stateOfCheckpoint } from '../broker/jobs/job-state.ts';
import type { Checkpoint } from '../broker/pop/state/checkpoints.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import { milliseconds } from '../client/options/field.ts';
import { NodeClock } from '../io/node/clock.ts';
import { StoppableClock } from '../io/stoppable-clock.ts';
import { sleep } from '../io/waits.ts';
import { LedgerError } from '../protocol/errors.ts';
import type { Replica } from '../replica/replica.ts';
import type { Server } from '../server/replica-server.ts';

const STEP = milliseconds(0, MAX_SEND_DELAY_MS);
const POLL_MS = 2;
const RUNNING_TIMEOUT_MS = 10_000;
const DUE_TIMEOUT_MS = 30_000;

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

/** @throws LedgerError BAD_REQUEST, CLOSED, DEADLINE_EXCEEDED */
export async function advance(server: Server, clock: TestClock, ms: number): Promise<void> {
  const stepMs = STEP.read(ms, 'the time for advance()');
  // The broker's clock drops its timers at stop().
  const timers = new NodeClock();
  const wait = (sinceMs: number, timeoutMs: number, cause: string): Promise<void> => {
    if (clock.monotonicMs() - sinceMs < timeoutMs) return sleep(timers, POLL_MS);
    throw new LedgerError('DEADLINE_EXCEEDED', `after ${timeoutMs} ms, ${cause}`);
  };

  // The step would end the reservation of a running job, which would then run twice.
  const calledMs = clock.monotonicMs();
  while (mayHaveRunningJob(partsOf(server)))
    await wait(calledMs, RUNNING_TIMEOUT_MS, 'a worker still has a job: let its handler end before advance()');

  const { broker, replica } = partsOf(server);
  clock.jumpTo(replica.logTimeMs() + stepMs);
  replica.clocks.stepNow();
  broker.timeStepped();

  // The first wait also lets the clients in this process read the new time.
  const steppedMs = clock.monotonicMs();
  do
    await wait(steppedMs, DUE_TIMEOUT_MS, 'due messages are not in their queues: check that their topics are writable');
  while (await partsOf(server).broker.hasOverdue());
}

function partsOf({ broker, replica, stateMachine: state }: Server): Parts {
  if (broker?.ready !== true || replica === null || state === null)
    throw new LedgerError('CLOSED', 'the test broker is stopped');
  return { broker, replica, state };
}

/** An entry that is not applied yet may hand out a job. That of a worker whose connection is closed may expire. */
function mayHaveRunningJob({ broker: { popConsumers }, replica, state }: Parts): boolean {
  const isRunning = (checkpoint: Checkpoint): boolean => {
    const holder = popConsumers.holderOf(checkpoint);
    const isAlive = holder !== undefined && holder.session?.closed !== true;
    return isAlive && stateOfCheckpoint(checkpoint, replica.logTimeMs()) === 'inProgress';
  };

  const queues = popConsumers.groups().flatMap((group) => [...(state.pop.queuesOf(group)?.values() ?? [])]);
  return !replica.allApplied() || queues.some(({ checkpoints }) => [...checkpoints.values()].some(isRunning));
}
