import { isPlain } from '../options/shape.ts';
import type { Warnings } from '../warnings.ts';

/**
 * Warns of options in a second argument that a call does not read. Released clients accept them, so they cannot be
 * refused.
 */
export function warnOfStrayOptions(warnings: Warnings, call: string, item: 'job' | 'message', given: unknown): void {
  if (typeof given !== 'object' || given === null || !isPlain(given)) return;
  const names = Object.keys(given).join(', ');
  if (names === '') return;
  warnings.warn(
    `options of ${call}`,
    () => `${call} ignores its second argument: put ${names} into each ${item}, beside its body`,
  );
}
