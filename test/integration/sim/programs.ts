import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { Io } from '../../../src/io/io.ts';
import type { ArchiveWorld } from '../../sim/archived-group.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';

export const HOSTS = ['r1', 'r2', 'r3'];
export const SHORT_RETENTION = { retentionHours: 5 / 3_600 };

export type Program = (client: LedgerClient, io: Io) => Promise<void>;

/** @returns a function that runs a program to its end */
export function runnerOf(world: ArchiveWorld | TwoSites): (program: Program) => Promise<void> {
  return (program) => {
    let isDone = false;
    const main: Program = async (client, io) => {
      await program(client, io);
      isDone = true;
    };
    if (world instanceof TwoSites) world.client(main);
    else world.client(HOSTS, main);
    return world.until('the program ends', () => isDone, 120_000);
  };
}
