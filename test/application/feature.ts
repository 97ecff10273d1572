import type { JobContext, LedgerClient, PoppedMessage } from '../../src/index.ts';
import type { Account, Job } from './account.ts';
import type { QueueKind } from './queues.ts';
import type { Setup } from './setup.ts';
import type { Stage } from './stage.ts';

/** What a handler has beside its job. */
export interface Tools {
  /** That of the worker. */
  readonly client: LedgerClient;
  readonly context: JobContext;
  readonly flags: Setup['flags'];
  sleep(ms: number): Promise<void>;
  /** Call it before giveBack() or backOff(), after which another worker may begin at once. */
  noteReturn(): void;
  /** Keeps the job in progress until the flag is set. */
  waitForFlag(flag: string): Promise<void>;
}

/** Checks and ends what has waited for days. */
export type AfterDays = () => Promise<void>;

/**
 * One feature of jobs, as an application uses it. The test and the workers both load its file, so it asserts with
 * `node:assert`. `Data` is the body of its jobs, without their `id`.
 */
export interface Feature<Data extends object = object> {
  /** The tag of its jobs. */
  readonly name: string;
  /** A failed run names it. */
  readonly promise: string;
  /** It runs in two queues of these kinds, of which one is spread. */
  readonly queues: readonly QueueKind[];
  /** It runs only in the queue that is not spread. */
  readonly avoidsSpread?: boolean;
  /** Its jobs get no tenant as their ordering key. */
  readonly isKeyless?: boolean;
  /** The average pause between two rounds. Default: 30 s. */
  readonly pauseMs?: number;
  /**
   * What the web server and the operator do. It is repeated until the incidents are over, and any of them may hit it.
   */
  round?(stage: Stage<Data>): Promise<void>;
  /** Runs in a worker, and returns the job's result. Default: the job is finished at once. */
  handle?(job: PoppedMessage<Data & { readonly id: string }>, tools: Tools): unknown;
  /** Runs while a broker group that does not have the queue is away. That group stays away until this has ended. */
  whileOtherGroupIsAway?(stage: Stage<Data>): Promise<void>;
  /**
   * Begins work that must outlast days, trims and restarts. It runs before the first round, and only in simulated time.
   */
  beforeDays?(stage: Stage<Data>): Promise<AfterDays>;
  /** Like beforeDays(), but its work also outlasts the incidents after the days, with their promotion. */
  throughout?(stage: Stage<Data>): Promise<AfterDays>;
  /** Judges a whole run. @param jobs all jobs of one queue, also those of other features */
  audit?(jobs: readonly Job[], account: Account): void;
}
