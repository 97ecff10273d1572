import type { Feature } from '../feature.ts';
import { fencingLosesNoWrite } from '../fencing.ts';
import { stallOf } from '../stalls.ts';
import { keysKeepTheirOrder } from '../streams/audits.ts';

export const TRUCKS = ['truck-1', 'truck-2', 'truck-3', 'truck-4'];

/** A round does not wait for its jobs, so a key has jobs on both sides of a seal. */
export const steadyKeys: Feature = {
  name: 'steady',
  promise: 'the jobs of a key keep their order and their rising tokens while the key moves',
  queues: ['tracking'],
  pauseMs: 1_500,
  async round(stage) {
    await stage.add({}, { orderingKey: stage.random.pick(TRUCKS) });
  },
  async handle({ orderingKey }, { flags, sleep }) {
    while (flags.has(stallOf(orderingKey))) await sleep(200);
  },
  audit(jobs) {
    const own = jobs.filter(({ tag }) => tag === steadyKeys.name);
    keysKeepTheirOrder(own);
    fencingLosesNoWrite(own);
  },
};
