/** The forms in which programs give a point in time. Only this file tells them apart. */

/**
 * `Temporal.Instant`, or `never` in a project whose `lib` lacks Temporal. The plain name would not compile there.
 */
export type Instant = typeof globalThis extends { Temporal: { Instant: { prototype: infer T } } } ? T : never;

/** A Date, a Temporal.Instant, or ms since 1970. An instant is rounded down to whole ms. */
export type PointInTime = Date | Instant | number;

/** Unlike `instanceof`, the tag also finds the instants of a polyfill and of another `vm` context. */
export const isInstant = (value: unknown): value is Instant =>
  typeof value === 'object' && value !== null && Reflect.get(value, Symbol.toStringTag) === 'Temporal.Instant';

export const isDateOrInstant = (value: unknown): value is Date | Instant => value instanceof Date || isInstant(value);

/**
 * Converts a point in time that need not be checked yet. Use it in place of Number(), which throws for all objects of
 * Temporal.
 * @returns ms since 1970; NaN for undefined and for other objects
 */
export function epochMsOf(time: unknown): number {
  if (typeof time !== 'object') return Number(time);
  if (time instanceof Date) return time.getTime();
  return isInstant(time) ? time.epochMilliseconds : Number.NaN;
}
