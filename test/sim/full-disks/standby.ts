/** The second site of a run. It follows, is stopped while the first one writes on, catches up, and is promoted. */

import type { Io } from '../../../src/io/io.ts';
import { promote } from '../../../src/standby/operating/promotion.ts';
import { Register } from '../../../src/standby/register.ts';
import { Violation } from '../checkers/violation.ts';
import type { SimStore } from '../store.ts';
import type { SmallReplica } from './replica.ts';

export const SITES = { serving: 'east', standby: 'west' } as const;

export class Standby {
  readonly replicas: readonly SmallReplica[];
  readonly #store: SimStore;

  constructor(replicas: readonly SmallReplica[], store: SimStore) {
    this.replicas = replicas;
    this.#store = store;
  }

  /** Whether each replica has the log up to this entry. */
  has(index: number): boolean {
    return this.replicas.every(
      ({ report }) => report?.copy?.state === 'following' && report.copy.point.lastIndex >= index,
    );
  }

  /** Its disks are as large as those of the other site. @throws Violation */
  checkRoom(): void {
    for (const { report, config, freeSegments } of this.replicas) {
      if (!/disk .*is full/.test(report?.problem ?? '')) continue;
      throw new Violation(
        'full for good',
        `${config.host} has ${freeSegments.toFixed(2)} free segments: ${report?.problem}`,
      );
    }
  }

  /** Like `ledgermq standby promote`. */
  async promote(io: Io, isForced: boolean): Promise<void> {
    const names = { clusterId: SITES.standby, standbyOf: SITES.serving };
    const store = this.#store.of(io);
    const reports = async () => this.replicas.flatMap(({ report }) => report ?? []);
    const site = { ...names, clock: io.clock, store, register: new Register(store, io.clock, names), reports };
    await promote(site, { isForced, isSuspended: false });
  }
}
