import type { StartBroker } from '../broker-hook.ts';
import type { FaultKind } from '../fault-plan.ts';
import type { WorkloadName } from '../workloads.ts';

/** A planted bug, and the checkers that must find it. */
export interface Canary {
  readonly name: string;
  /** The guarantee that it breaks. */
  readonly breaks: string;
  /** Checkers or errors that count as finding the bug. One of them is enough. */
  readonly caughtBy: readonly string[];
  readonly firstSeed: number;
  readonly seeds: number;
  /** Plants the bug. @returns a function that removes it */
  plant(): () => void;
  /** Replaces the normal start of a broker. */
  readonly startBroker?: StartBroker;
  /**
   * Replaces the random run, for a situation that random faults cannot bring about or seldom do. It must pass without the bug.
   * @throws Violation
   */
  readonly scenario?: (seed: number) => Promise<void>;
  /** Faults to enable in each seed, because the bug rarely shows without them. */
  readonly faults?: readonly FaultKind[];
  /** Workloads to run in each seed, because the bug doesn't show without them. */
  readonly workloads?: readonly WorkloadName[];
}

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

export const nothing = (): (() => void) => () => {};
