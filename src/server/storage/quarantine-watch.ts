import type { Clock, Timer } from '../../io/clock.ts';
import type { Disk } from '../../io/disk.ts';
import { untilBeat } from '../../io/waits.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { listQuarantined, removeQuarantined } from '../../replica/recovery/quarantine.ts';

/** Interval between two checks of the free space. */
const CHECK_MS = 1_000;

export interface QuarantineWatchPorts {
  readonly clock: Clock;
  readonly disk: Disk;
  readonly dataDirectory: string;
  /** Whether the disk has less free space than the reserve. */
  isShort(): boolean;
  /** Whether the group of this replica has a leader. */
  isLed(): boolean;
  readonly onEvent: ReportEvent;
  /** Called if a file cannot be removed: such a disk cannot be trusted. */
  failed(error: unknown): void;
}

/**
 * Keeps quarantined directories while there is space. Below the reserve, each check removes one of them. Otherwise a
 * replica that has rejoined could fill its disk with two copies of its log, and a follower with a full disk does not
 * receive the entries that would delete old segments.
 */
export class QuarantineWatch {
  readonly #ports: QuarantineWatchPorts;
  #timer: Timer | null = null;
  #work: Promise<void> = Promise.resolve();
  #stopped = false;

  constructor(ports: QuarantineWatchPorts) {
    this.#ports = ports;
  }

  start(): void {
    if (this.#stopped) return;
    this.#timer = this.#ports.clock.setTimer(untilBeat(this.#ports.clock, CHECK_MS), () => {
      this.#work = this.#look().then(
        () => this.start(),
        (error: unknown) => {
          if (!this.#stopped) this.#ports.failed(error);
        },
      );
    });
  }

  /** Stops the checks, and waits for a running removal. */
  async stop(): Promise<void> {
    this.#stopped = true;
    if (this.#timer !== null) this.#ports.clock.clearTimer(this.#timer);
    await this.#work;
  }

  async #look(): Promise<void> {
    const { disk, dataDirectory, onEvent } = this.#ports;
    if (!this.#ports.isShort() || !this.#ports.isLed()) return;
    const [incarnation] = await listQuarantined(disk, dataDirectory);
    if (incarnation === undefined || this.#stopped) return;
    await removeQuarantined(disk, dataDirectory, incarnation);
    onEvent('former contents removed', { incarnation });
  }
}
