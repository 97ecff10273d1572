/**
 * The busy job queue of `scenario.ts`. Two groups finish its large jobs at once, but the small jobs of some customers
 * fail, and wait for their retry until the run ends. One group keeps results. The other keeps the order of keys, so
 * further jobs wait behind its failed ones.
 */

import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { Io } from '../../../src/io/io.ts';
import { Violation } from '../checkers/violation.ts';
import type { Prng } from '../prng.ts';
import { insist, sleep } from '../workloads/workload.ts';

export const HOOKS = 'hooks';
const AUDIT = 'audit';
const GROUPS = [HOOKS, AUDIT] as const;
type Group = (typeof GROUPS)[number];

/** Longer than a run's traffic. */
export const RETRY_MS = 2 * 3_600_000;
export const LATE_RETRIES = {
  retryBackoffBaseMs: RETRY_MS,
  retryBackoffCapMs: RETRY_MS,
  retryJitter: false,
  onError: () => {},
};
/** With their overhead, they take less than a fiftieth of a segment. */
const MAX_WAITING = 24;
const WAITING_BYTES = 4;

export class Hooks {
  readonly #prng: Prng;
  readonly #resultBytes: number;
  readonly #confirmed = new Set<string>();
  readonly #finished = { hooks: new Set<string>(), audit: new Set<string>() };
  /** Of the jobs that are to wait. A send that has failed may have stored its job, too. */
  #sent = 0;
  #areCustomersDown = true;

  constructor(prng: Prng) {
    this.#prng = prng;
    this.#resultBytes = prng.pick([0, 100, 3_000]);
  }

  async setUp(client: LedgerClient, io: Io): Promise<void> {
    await insist(io, () => client.admin().createTopic(HOOKS, { queues: 2 }));
    for (const group of GROUPS) await insist(io, () => client.admin().resetOffsets(group, HOOKS, 'first'));
  }

  /** Starts the workers. @returns a function that adds a large job, and now and then one that is going to wait */
  async start(client: LedgerClient, io: Io): Promise<(body: Uint8Array) => Promise<void>> {
    const queue = client.jobs<Uint8Array>(HOOKS, { producer: { compressType: 'none' } });
    const handler = (job: Job): void => void this.#handle(AUDIT, job);
    await insist(io, () => queue.work((job) => this.#handle(HOOKS, job), LATE_RETRIES));
    await insist(io, () =>
      client.popConsumer({ ...LATE_RETRIES, group: AUDIT, topic: HOOKS, ordered: 'key', handler }).start(),
    );

    return async (body) => {
      if (this.#sent < MAX_WAITING && (this.#sent < 2 * GROUPS.length || this.#prng.chance(0.1))) {
        const tag = GROUPS[this.#sent++ % GROUPS.length] as Group;
        const orderingKey = `${tag}-${this.#sent >> 3}`;
        this.#confirmed.add((await queue.add(new Uint8Array(WAITING_BYTES), { tag, orderingKey })).msgId);
      }
      this.#confirmed.add((await queue.add(body, { keepResult: this.#resultBytes > 0 })).msgId);
    };
  }

  /** A job fails in the group that its tag names. */
  #handle(group: Group, { msgId, tag }: Job): string {
    if (this.#areCustomersDown && tag === group) throw new Error('the customer is down');
    this.#finished[group].add(msgId);
    return 'r'.repeat(this.#resultBytes);
  }

  /**
   * Moves a group back over the gaps. All retained jobs are its backlog then, which exceeds the rule until it has
   * repeated them.
   */
  async reset(client: LedgerClient, io: Io): Promise<void> {
    const group = this.#prng.pick(GROUPS);
    await insist(io, () => client.admin().resetOffsets(group, HOOKS, 'first'));
    await this.#untilLag(client, io, Math.ceil(this.#sent / GROUPS.length));
  }

  /** Call it after RETRY_MS. @throws Violation */
  async finish(client: LedgerClient, io: Io): Promise<void> {
    this.#areCustomersDown = false;
    await this.start(client, io);
    await this.#untilLag(client, io, 0);
    for (const group of GROUPS) {
      const lost = [...this.#confirmed].filter((id) => !this.#finished[group].has(id));
      if (lost.length > 0)
        throw new Violation('backlog deleted', `${group} has no lag, but never finished ${lost.join()}`);
    }
  }

  async #untilLag(client: LedgerClient, io: Io, lag: number): Promise<void> {
    for (const group of GROUPS) while ((await insist(io, () => client.admin().lag(group))) > lag) await sleep(io, 200);
  }
}

interface Job {
  readonly msgId: string;
  readonly tag?: string | null | undefined;
}
