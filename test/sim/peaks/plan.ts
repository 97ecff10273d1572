import type { Prng } from '../prng.ts';
import { type Kind, LOOKUPS, SENDS } from './calls.ts';

export interface Plan {
  /** The calls of the greedy clients, in equal parts. */
  readonly kinds: readonly Kind[];
  /** Of a core, for each replica. */
  readonly share: number;
  readonly diskMs: number;
  /** The offered load, as a multiple of the capacity. */
  readonly load: number;
  readonly greedyClients: number;
  readonly workerProcesses: number;
  /** What happens to the leader during the peak. */
  readonly incident: 'none' | 'kill' | 'transfer';
}

export function drawPlan(prng: Prng): Plan {
  const pool = prng.pick([SENDS, LOOKUPS, [...SENDS, ...LOOKUPS], [...SENDS, ...LOOKUPS]]);
  return {
    kinds: prng.shuffle(pool).slice(0, prng.pick([1, 2, 4, pool.length])),
    share: prng.pick([0.012, 0.02]),
    diskMs: prng.pick([0.3, 0.3, 20]),
    load: prng.between(15, 50) / 10,
    greedyClients: prng.pick([1, 1, 4, 16]),
    workerProcesses: prng.pick([1, 3, 20]),
    incident: prng.pick(['none', 'none', 'kill', 'transfer']),
  };
}
