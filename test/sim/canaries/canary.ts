import type { BrokerConfig } from '../../../src/config.ts';
import type { StartBroker } from '../broker-hook.ts';
import type { FaultKind } from '../fault-plan.ts';
import type { WorkloadName } from '../workloads.ts';

/**
 * A planted bug, the checkers that must find it, and the conditions under which it shows. It names no seed, because
 * almost every change of the product changes what a seed does. Choose conditions under which at least one seed in five
 * finds it.
 */
export interface Canary {
  readonly name: string;
  /** The guarantee that it breaks. */
  readonly breaks: string;
  /** Checkers or errors that count as finding the bug. One of them is enough. */
  readonly caughtBy: readonly string[];
  /** Plants the bug. @returns a function that removes it */
  plant(): () => void;
  /** Replaces the normal start of a broker. */
  readonly startBroker?: StartBroker;
  /**
   * Replaces the random run, for a situation that random faults cannot bring about or seldom do. It must pass without
   * the bug.
   * @throws Violation
   */
  readonly scenario?: (seed: number) => Promise<void>;
  /** The only faults of its runs. */
  readonly faults?: readonly FaultKind[];
  /** The only workloads of its runs. */
  readonly workloads?: readonly WorkloadName[];
  readonly config?: Partial<BrokerConfig>;
  /** Number of replicas of each broker group; default: one group of three. */
  readonly groupSizes?: readonly number[];
}

/** With these settings, a replica that restarts reads its state from a snapshot. */
export const MANY_SNAPSHOTS: Partial<BrokerConfig> = { snapshotIntervalBytes: 64 * 1024 };

// biome-ignore lint/suspicious/noExplicitAny: a patched method has whatever parameters the original has
export type AnyMethod = (...args: any[]) => any;

/** Replaces a method; `make` gets the original and returns the replacement. */
export function patch<T extends object, K extends keyof T & string>(
  target: T,
  name: K,
  make: (original: AnyMethod) => (this: T, ...args: never[]) => unknown,
): () => void {
  const original = target[name] as AnyMethod;
  Object.defineProperty(target, name, { value: make(original), configurable: true, writable: true });
  return () => Object.defineProperty(target, name, { value: original, configurable: true, writable: true });
}

/** Replaces a getter. */
export function patchGetter<T extends object, K extends keyof T & string>(
  target: T,
  name: K,
  get: (object: T) => T[K],
): () => void {
  const original = Object.getOwnPropertyDescriptor(target, name) as PropertyDescriptor;
  Object.defineProperty(target, name, {
    get(this: T) {
      return get(this);
    },
  });
  return () => Object.defineProperty(target, name, original);
}

/** Joins the results of several calls of patch(). */
export function together(...removals: readonly (() => void)[]): () => void {
  return () => {
    for (const remove of removals.toReversed()) remove();
  };
}

export const nothing = (): (() => void) => () => {};
