import type { DatabaseSync } from 'node:sqlite';
import type { LedgerClient, ProducerOptions } from '../../src/index.ts';
import type { Clock } from '../../src/io/clock.ts';
import type { User } from './definitions.ts';
import type { Journal } from './journal.ts';

/** What one process of the application has, whether it is simulated or real. */
export interface Setup {
  readonly clock: Clock;
  readonly journal: Journal;
  /**
   * Tells handlers that something has happened, such as the repair of a job's cause of failure. All processes share the
   * flags.
   */
  readonly flags: { add(name: string): void; delete(name: string): void; has(name: string): boolean };
  /** For real processes, which may have to wait for a core. Simulated ones have the defaults. */
  readonly timeouts?: { readonly producer: Pick<ProducerOptions, 'deliveryTimeoutMs'> };
  /** A monotonic time that is the same in all processes. */
  nowMs(): number;
  connect(user: User, clientId?: string): LedgerClient;
  createDatabase(name: string): DatabaseSync;
}
