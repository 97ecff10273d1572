/**
 * Reads controls as people type them, on the command line and in the page. Each function returns null for text that it
 * cannot read.
 */
import { parseDurationMs } from '../../base/units.ts';

export const DURATION_FORMS = 'a duration with its unit, like 30s, 10m or 2h';
export const DELAYS_FORMS = 'durations with their units, like 1s,10s,1m';
export const RATE_FORMS = 'messages per time, like 100/s, 600/m or 5/10s';

/** A number without a unit is refused: the client counts in ms, and other commands in seconds. */
export function durationMsOf(text: string): number | null {
  const ms = /^\s*0\s*$/.test(text) ? 0 : parseDurationMs(text, Number.NaN);
  return Number.isSafeInteger(ms) ? ms : null;
}

/** Separated by commas or, as in RocketMQ's delay levels, by spaces. */
export function delaysMsOf(text: string): number[] | null {
  const delaysMs = text
    .trim()
    .split(/\s*,\s*|(?<=[a-z])\s+(?=\d)/i)
    .map(durationMsOf);
  return delaysMs.every((ms) => ms !== null) ? delaysMs : null;
}

/** A number alone counts per second. */
export function rateOf(text: string): { readonly messages: number; readonly perMs: number } | null {
  const [, messages, period = 's'] = /^\s*(\d{1,15})\s*(?:(?:\/|per\s)\s*(\S.*))?$/i.exec(text) ?? [];
  const perMs = durationMsOf(/^\d/.test(period) ? period : `1${period}`);
  return messages === undefined || perMs === null ? null : { messages: Number(messages), perMs };
}
