import type { Clock } from './clock.ts';
import type { Disk } from './disk.ts';
import type { Net } from './net.ts';
import type { LineOutput } from './output.ts';
import type { Random } from './random.ts';
import type { Scheduler } from './scheduler.ts';

/** Derives a key of 32 bytes from a password (PBKDF2 with SHA-256). This takes some ms of a processor. */
export type DeriveKey = (password: string, salt: Uint8Array, iterations: number) => Promise<Uint8Array>;

/** All access of a broker to the operating system. `nodeIo()` creates the real one; the simulator has its own. */
export interface Io {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly disk: Disk;
  readonly net: Net;
  /** The time that the event loop has spent outside of its waits for events. */
  readonly busyMs: () => number;
  /** Standard output, for the log. The simulator has none. */
  readonly output?: LineOutput;
  /** Missing: a thread of Node.js does it. The simulator has its own, since threads end at any time. */
  readonly deriveKey?: DeriveKey;
  /** Maximum number of open files and sockets of the process; missing: unknown. */
  readonly descriptorLimit?: number | undefined;
}
