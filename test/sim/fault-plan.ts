import type { Prng } from './prng.ts';

/** All kinds of faults. A run enables a random subset (swarm testing), so that rare combinations occur too. */
export const FAULT_KINDS = [
  'kill',
  'powerLoss',
  'sleep',
  'pause',
  'isolate',
  'halves',
  'ring',
  'bridge',
  'oneWay',
  'slowLink',
  'loss',
  'duplication',
  'reset',
  'slowDisk',
  'frozenDisk',
  'diskError',
  'diskFull',
  'rot',
  'clockJump',
  'clockDrift',
  'transfer',
  'clientCrash',
  'members',
  'emptied',
  'lostEnd',
] as const;
export type FaultKind = (typeof FAULT_KINDS)[number];

/** Mean ms between two faults of a kind, for each enabled kind. */
export type FaultPlan = ReadonlyMap<FaultKind, number>;

const ON = 0.3;
const SHORTEST_MEAN_MS = 800;
const LONGEST_MEAN_MS = 15_000;
const OFTEN_MEAN_MS = 1_500;

/**
 * Kinds that are drawn by a separate generator, so that they don't shift the draws of the other kinds.
 */
const MEMBERSHIP_KINDS: readonly FaultKind[] = ['members', 'emptied', 'lostEnd'];
const SHORTEST_CHANGE_MEAN_MS = 500;
const LONGEST_CHANGE_MEAN_MS = 5_000;

/** @param apart generator for MEMBERSHIP_KINDS */
export function drawFaultPlan(prng: Prng, apart: Prng): FaultPlan {
  const plan = new Map<FaultKind, number>();
  // One run in twenty has none of the other faults: it finds bugs that don't depend on them.
  const calm = prng.chance(0.05);
  for (const kind of MEMBERSHIP_KINDS) {
    const on = apart.chance(ON);
    const meanMs = SHORTEST_CHANGE_MEAN_MS * (LONGEST_CHANGE_MEAN_MS / SHORTEST_CHANGE_MEAN_MS) ** apart.unit();
    if (on) plan.set(kind, meanMs);
  }
  for (const kind of FAULT_KINDS) {
    if (MEMBERSHIP_KINDS.includes(kind)) continue;
    const on = prng.chance(ON);
    const meanMs = SHORTEST_MEAN_MS * (LONGEST_MEAN_MS / SHORTEST_MEAN_MS) ** prng.unit();
    if (on && !calm) plan.set(kind, meanMs);
  }
  return plan;
}

/** A plan with these kinds, at a high rate. */
export const frequent = (kinds: readonly FaultKind[]): FaultPlan => new Map(kinds.map((kind) => [kind, OFTEN_MEAN_MS]));

export function describePlan(plan: FaultPlan): string {
  return plan.size === 0
    ? 'none'
    : [...plan].map(([kind, meanMs]) => `${kind}/${(meanMs / 1000).toFixed(1)}s`).join(' ');
}
