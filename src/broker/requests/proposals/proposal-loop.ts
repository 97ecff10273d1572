import { AssertionError } from '../../../base/assert.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';
import type { BrokerContext } from '../../context.ts';
import type { DeliveryReference } from '../../sending/references/state/delivery.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { Deadline } from '../deadlines.ts';
import type { PendingCommands } from './pending-commands.ts';

/** Entries of one loop in flight, so that a burst does not wait for one disk write per entry. */
const MAX_ENTRIES_IN_FLIGHT = 4;
/** Log time jumps when all clocks are changed, so a distant due time is checked again after this time. */
const MAX_SLEEP_MS = 5_000;
/** Wait before a retry, for example while damage is repaired or the log accepts no entries. */
const RETRY_MS = 100;

/** Supplies the entries that a loop proposes. */
export interface ProposalSource {
  readonly name: string;
  /**
   * Proposes one entry by loop.propose().
   * @returns false when there is nothing to propose; the source has called loop.sleepUntil() if something will be due
   * later
   */
  propose(): Promise<boolean>;
  /** The last entries failed and none is in flight: start again from the state. */
  restart(): void;
}

/**
 * Drives the delivery of delayed messages, for the delay levels and for the wheel (`../../sending/delay`). The source
 * builds each entry from what is due. The loop decides when to ask it, and retries after failures.
 *
 * Proposes entries that must be applied in order, a few of them in flight. When one fails, those after it fail too, and
 * the loop starts again from the state. Runs on the leader. An entry may be proposed twice, so applying it again must
 * have no effect.
 */
export class ProposalLoop implements Deadline {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #source: ProposalSource;
  inFlight = 0;
  /** The first error among the entries in flight. While it is set, nothing more is proposed. */
  #cause: ErrorCode | null = null;
  #running = false;
  /** run() was called during a run, which may have read older state: run again. */
  #again = false;
  /**
   * Something is due by the clock, but not yet by proposableLogTimeMs(). The owner calls run() after the next apply.
   */
  awaitsApply = false;
  readonly awaitsLogTime = true;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands, source: ProposalSource) {
    this.#context = context;
    this.#commands = commands;
    this.#source = source;
  }

  /** No entry is in flight, and the source is not building one. */
  get isIdle(): boolean {
    return !this.#running && this.inFlight === 0;
  }

  due(): void {
    if (this.inFlight === 0) this.#cause = null;
    this.run();
  }

  /** Called when leadership is lost, after the entries in flight were answered. */
  stop(): void {
    this.#context.deadlines.remove(this);
    this.#cause = null;
    this.awaitsApply = false;
  }

  /** Called when there may be something to propose. */
  run(): void {
    this.awaitsApply = false;
    if (this.#cause !== null) return;
    if (this.#running) {
      this.#again = true;
      return;
    }
    this.#running = true;
    this.#propose().then(
      () => {
        this.#running = false;
        if (this.#again) this.run();
      },
      (error: unknown) => {
        this.#running = false;
        if (error instanceof AssertionError) throw error;
        this.#retryLater(String(error));
      },
    );
  }

  async #propose(): Promise<void> {
    this.#again = false;
    while (this.#context.leadership.ready && this.#cause === null && this.inFlight < MAX_ENTRIES_IN_FLIGHT) {
      if (!(await this.#source.propose())) return;
      if (this.#context.scheduler.shouldYield()) await this.#context.scheduler.pause('request');
    }
  }

  /** @param settled called exactly once */
  propose(
    command: PlainCommand,
    references: readonly DeliveryReference[],
    settled: (error: ErrorCode | null) => void,
  ): void {
    this.inFlight++;
    const done = (error: ErrorCode | null): void => {
      this.inFlight--;
      this.#cause ??= error;
      settled(error);
      if (this.#cause === null) this.run();
      else if (this.inFlight === 0) this.#restart(this.#cause);
    };
    this.#commands.propose(command, done, references);
  }

  #restart(cause: ErrorCode): void {
    this.#source.restart();
    if (cause !== 'NOT_READY') {
      this.#retryLater(cause);
      return;
    }
    this.#cause = null;
    this.run();
  }

  #retryLater(error: string): void {
    const { deadlines, leadership, metrics } = this.#context;
    if (!leadership.ready) return;
    metrics.event('delivery waits', { of: this.#source.name, error });
    deadlines.set(this, RETRY_MS);
  }

  /** Runs the loop again when something may be due. @param dueMs log time */
  sleepUntil(dueMs: number): void {
    if (this.#cause !== null) return;
    const { replica, deadlines } = this.#context;
    const waitMs = dueMs - replica.logTimeMs();
    if (waitMs > 0) deadlines.set(this, Math.min(waitMs, MAX_SLEEP_MS));
    // Log time has reached the due time since the source read it. No entry is in flight whose apply would wake the
    // loop.
    else if (replica.allApplied()) deadlines.set(this, 1);
    else {
      this.awaitsApply = true;
      replica.hurry();
    }
  }
}

/**
 * The log time up to which the state knows everything that is due. It is the current log time when every entry is
 * applied, else that of the last applied entry. An entry in flight may add something that is already due, and a
 * delivery that overtook it would be rejected.
 */
export function proposableLogTimeMs({ replica, state }: BrokerContext): number {
  return replica.allApplied() ? replica.logTimeMs() : state.logTimeMs;
}
