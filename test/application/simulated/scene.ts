import type { Prng } from '../../sim/prng.ts';
import type { Application } from '../application.ts';
import type { Director } from '../director.ts';
import type { Queue } from '../queues.ts';
import type { Rewind } from '../streams/audits.ts';
import type { Production } from './production.ts';
import type { Workers } from './workers.ts';

/** The parts of a simulated run. */
export interface Scene {
  readonly production: Production;
  readonly workers: Workers;
  readonly application: Application;
  readonly director: Director;
  readonly queues: readonly Queue[];
  readonly rewinds: Rewind[];
  readonly random: Prng;
  log(text: string): void;
}

/** Waits until all replicas of one site vote, and all of the other one follow. */
export function untilWhole({ application, production }: Scene): Promise<void> {
  const { sites, serving, standby } = production;
  return application.until(
    () => `${serving} to serve, and ${standby} to follow:\n${sites.describe()}`,
    () => sites.serves(serving) && (!production.hardware.hasStandby || sites.follows(standby)),
  );
}
