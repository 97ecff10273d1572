import { LedgerError } from '../../protocol/errors.ts';
import { type ClientCore, isTransient } from '../client-core.ts';
import { IdlePause } from './idle-pause.ts';
import type { PopSource } from './pop-source.ts';
import type { PoppedMessage } from './popped-message.ts';

/**
 * With several sources, a pop() waits at each for this long at most. Messages that arrive at another one must wait for
 * its visit.
 */
const VISIT_MS = 500;
/**
 * A broker group is asked last for this time after it did not answer, because each try costs the other groups seconds.
 */
const UNREACHABLE_MS = 15_000;
/**
 * A call whose wait is over goes on for this long while it gets only messages that cannot run, such as expired ones.
 * An empty result would say that nothing waits behind them.
 */
const MAX_PASSING_MS = 20_000;

export interface RotationPorts {
  /** As PopSource.pop(). */
  pop(source: PopSource, maxMessages: number, waitMs: number): Promise<PoppedMessage[] | null>;
  isClosed(): boolean;
  onError(error: unknown): void;
  /**
   * If given, an empty result needs the answer of only one broker group. It is called for each that has not answered.
   */
  readonly onAbsent?: (brokerName: string) => void;
}

/** The result of a pop whose messages were reduced to those that can run, as RotationPorts.pop() returns it. */
export function reducedTo(runnable: PoppedMessage[], popped: readonly PoppedMessage[]): PoppedMessage[] | null {
  const isEnd = runnable.length === 0 && popped.length > 0 && popped.every(({ delivery }) => delivery.isLast);
  return isEnd ? null : runnable;
}

/** What one call leaves to the next. Rotations over the same sources can share it. */
export class RotationMemory {
  /** Broker group → monotonic ms until which it is asked last. */
  readonly unreachable = new Map<string, number>();
  next = 0;
}

/**
 * Serves direct calls of pop(): asks the sources in rotation until one has messages. An empty result means that all
 * have answered, and that none had a message left.
 */
export class PopRotation {
  readonly #core: ClientCore;
  readonly #ports: RotationPorts;
  readonly #memory: RotationMemory;

  constructor(core: ClientCore, ports: RotationPorts, memory = new RotationMemory()) {
    this.#core = core;
    this.#ports = ports;
    this.#memory = memory;
  }

  /**
   * @param endMs monotonic ms at which the wait ends
   * @throws LedgerError a broker's refusal; or the error of a broker group that does not answer, if the others have no
   * messages; BUSY if the messages that cannot run do not end
   */
  async pop(sources: readonly PopSource[], maxMessages: number, endMs: number): Promise<PoppedMessage[]> {
    const nowMs = this.#core.io.clock.monotonicMs();
    const isReachable = ({ brokerName }: PopSource): boolean =>
      (this.#memory.unreachable.get(brokerName) ?? nowMs) <= nowMs;
    const failures = new Map<string, LedgerError>();
    for (const some of [sources.filter(isReachable), sources.filter((source) => !isReachable(source))]) {
      const popped = await this.#popInRotation(some, maxMessages, endMs, failures);
      if (popped.length === 0) continue;
      for (const error of failures.values()) this.#ports.onError(error);
      return popped;
    }
    if (failures.size === 0) return [];

    const { onAbsent } = this.#ports;
    if (onAbsent === undefined || sources.every(({ brokerName }) => failures.has(brokerName)))
      throw failures.values().next().value;
    for (const brokerName of failures.keys()) onAbsent(brokerName);
    return [];
  }

  /** @param failures gets the errors of the broker groups that do not answer */
  async #popInRotation(
    sources: readonly PopSource[],
    maxMessages: number,
    endMs: number,
    failures: Map<string, LedgerError>,
  ): Promise<PoppedMessage[]> {
    if (sources.length === 0) return [];
    const { clock } = this.#core.io;
    const pause = new IdlePause(this.#core.io);
    const first = this.#memory.next++;
    // Number of consecutive sources without messages. A pop waits at a source only if all others have just been empty.
    let idle = 0;
    for (let asked = 1; !this.#ports.isClosed(); asked++) {
      const source = sources[(first + asked) % sources.length] as PopSource;
      // Requests can only carry whole milliseconds.
      const leftMs = idle < sources.length - 1 ? 0 : Math.max(0, Math.ceil(endMs - clock.monotonicMs()));
      const visitMs = sources.length === 1 ? leftMs : Math.min(leftMs, VISIT_MS);
      const askedMs = clock.monotonicMs();
      let popped: PoppedMessage[] | null;
      try {
        popped = await this.#ports.pop(source, maxMessages, visitMs);
      } catch (error) {
        if (!(error instanceof LedgerError) || !isTransient(error) || error.code === 'TOO_MANY') throw error;
        failures.set(source.brokerName, error);
        this.#memory.unreachable.set(source.brokerName, clock.monotonicMs() + UNREACHABLE_MS);
        const others = sources.filter(({ brokerName }) => brokerName !== source.brokerName);
        return this.#popInRotation(others, maxMessages, endMs, failures);
      }
      this.#memory.unreachable.delete(source.brokerName);
      if (popped !== null && popped.length > 0) return popped;
      idle = popped === null ? idle + 1 : 0;
      if (popped !== null && clock.monotonicMs() >= endMs + MAX_PASSING_MS) throw stillPassing(source);
      if (idle < sources.length) continue;
      if (clock.monotonicMs() >= endMs) break;
      const pauseMs = pause.afterEmptyMs(askedMs, visitMs);
      if (pauseMs > 0) await this.#core.sleep(Math.min(pauseMs, endMs - clock.monotonicMs()));
    }
    return [];
  }
}

function stillPassing({ topic }: PopSource): LedgerError {
  const cause = `for ${MAX_PASSING_MS / 1_000} s, all messages of ${topic} had expired, waited for others or were invalid`;
  return new LedgerError('BUSY', `${cause}; try again to get those behind them`);
}
