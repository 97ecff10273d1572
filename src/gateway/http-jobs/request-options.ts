/** Reads the query and the headers of a request. Each function throws a LedgerError BAD_REQUEST that names the remedy. */

import { parseDurationMs } from '../../base/units.ts';
import type { AddOptions } from '../../client/jobs/job-options.ts';
import { suggestion } from '../../client/options/shape.ts';
import type { KeepResult } from '../../client/results/result-options.ts';
import { isLocalTime, timeMsOf, timeProblem } from '../../config/parse-time.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { JobHead } from './request.ts';

export const MAX_WAIT_S = 60;
const MAX_TIME_CHARACTERS = 100;
const MAX_SHOWN = 80;
const TIME_FORMS = 'write 2026-12-03T14:00:00Z, or seconds or milliseconds since 1970';
/** The offset of a zone whose plus has become a space. It has at most 14 hours, so that a year is not taken for one. */
const SPACED_OFFSET = /(:\d\d(?:[.,]\d+)? ?|UTC|GMT) ((?:0?\d|1[0-4])(?::?[0-5]\d)?)(?=$|\)| \(| \d{4}$)/i;
const FLAGS: Readonly<Record<string, boolean>> = { '': true, true: true, '1': true, false: false, '0': false };

type Reader = (value: string, name: string, nowMs: number) => string | number | boolean;
type Readers = Readonly<Record<string, Reader>>;

const bad = (detail: string): LedgerError => new LedgerError('BAD_REQUEST', detail);
const shown = (value: string): string => JSON.stringify(value.slice(0, MAX_SHOWN));

const text: Reader = (value, name) => {
  // This is what a script sends if its variable is not set.
  if (value === '') throw bad(`${name} is empty: give it a value, or leave it out`);
  return value;
};

const whole: Reader = (value, name) => {
  if (!/^\d{1,9}$/.test(value)) throw bad(`${name} must be a whole number, not ${shown(value)}`);
  return Number(value);
};

const flag: Reader = (value, name) => {
  const word = value.toLowerCase();
  if (!Object.hasOwn(FLAGS, word)) throw bad(`${name} must be true or false, not ${shown(value)}`);
  return FLAGS[word] as boolean;
};

const flagOrState: Reader = (value, name) => {
  const word = value.toLowerCase();
  if (word === 'state') return word;
  if (!Object.hasOwn(FLAGS, word)) throw bad(`${name} must be state, true or false, not ${shown(value)}`);
  return FLAGS[word] as boolean;
};

const duration: Reader = (value, name) => {
  const ms = parseDurationMs(value, 1);
  if (Number.isNaN(ms)) throw bad(`${name} must be a number of ms, or a duration like 90s, 5m or 2h, not ${shown(value)}`);
  return Math.ceil(ms);
};

const time: Reader = (value, name, nowMs) => {
  // A plus that was not escaped has become a space: +15m, now+15m, 14:00:00+01:00.
  const given = value.replace(/^(now)? (?=\d)/i, '$1+').replace(SPACED_OFFSET, '$1+$2');
  if (given.length > MAX_TIME_CHARACTERS) throw bad(`${name} is too long for a time; ${TIME_FORMS}`);
  const timeMs = timeMsOf(given, nowMs);
  if (timeMs === null) throw bad(`${name}=${shown(value)}: ${timeProblem(given)}; ${TIME_FORMS}`);
  if (isLocalTime(given)) throw bad(`${name}=${shown(value)} has no time zone, and the broker does not know yours; ${TIME_FORMS}`);
  return timeMs;
};

export const QUERIES = {
  POST: {
    group: text,
    tag: text,
    orderingKey: text,
    priority: whole,
    delayMs: duration,
    delayTimeLevel: whole,
    deliverAt: time,
    ttlMs: duration,
    expiresAt: time,
    dedupKey: text,
    dedupWindowMs: duration,
    dedupUntil: text,
    dedupUntilFinishedBy: text,
    keepResult: flagOrState,
  },
  GET: { group: text },
  DELETE: { group: text, force: flag },
} as const satisfies Readonly<Record<string, Readers & Partial<Record<keyof AddOptions, Reader>>>>;

/** What users try, and what they should write instead. */
const KNOWN = { wait: 'the header Prefer: wait=SECONDS', delay: 'delayMs', ttl: 'ttlMs', jobId: 'dedupKey', name: 'tag' } as const;

/** The client checks the values further. */
export type Query = AddOptions<KeepResult> & { readonly group?: string; readonly force?: boolean };

export function queryOf(query: string, method: keyof typeof QUERIES, nowMs: number): Query {
  const readers: Readers = QUERIES[method];
  const options: Record<string, unknown> = {};
  for (const pair of query.split('&')) {
    if (pair === '') continue;
    const [given = '', ...rest] = pair.replaceAll('+', ' ').split('=');
    const name = unescaped(given, 'the query').slice(0, MAX_SHOWN);
    const read = Object.hasOwn(readers, name) ? readers[name] : undefined;
    if (read === undefined) throw bad(`${method} has no option ${shown(name)}${suggestion(name, Object.keys(readers), KNOWN)}`);
    if (name in options) throw bad(`the option ${name} is given twice: remove one`);
    options[name] = read(unescaped(rest.join('='), name), name, nowMs);
  }
  return options;
}

/** Decodes a part of a URL. Unlike URLSearchParams, it never replaces what it cannot read. */
export function unescaped(part: string, what: string): string {
  try {
    return decodeURIComponent(part.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`));
  } catch {
    throw bad(`${what} is not valid in a URL: use UTF-8, and write %25 for a percent sign`);
  }
}

/** The seconds of `Prefer: wait=N` (RFC 7240), as ms. A longer wait is cut to the limit. @returns 0 if there is none */
export function waitMsOf({ prefer = '' }: JobHead['headers']): number {
  const wait = prefer.split(',').find((preference) => /^\s*wait\b/i.test(preference));
  if (wait === undefined) return 0;
  const waitMs = parseDurationMs(/=([^;]*)/.exec(wait)?.[1]?.replaceAll('"', '') ?? '', 1_000);
  if (Number.isNaN(waitMs)) throw bad(`the header Prefer must be wait=SECONDS, not ${shown(prefer)}`);
  return Math.min(Math.ceil(waitMs), MAX_WAIT_S * 1_000);
}

/** Joins the options of the query with those of the headers. */
export function addOptionsOf(options: AddOptions<KeepResult>, headers: JobHead['headers'], waits: boolean): AddOptions<KeepResult> {
  const { 'idempotency-key': key, traceparent, tracestate } = headers;
  const dedupKey = key === undefined ? undefined : idempotencyKeyOf(key);
  if (dedupKey !== undefined && dedupKey !== (options.dedupKey ?? dedupKey))
    throw bad('Idempotency-Key and dedupKey differ: give one of them');
  if (waits && options.keepResult === false) throw bad('Prefer: wait needs the result: remove keepResult=false');
  return {
    ...options,
    ...(dedupKey !== undefined && { dedupKey }),
    ...(waits && { keepResult: options.keepResult ?? true }),
    ...(traceparent !== undefined && { properties: { traceparent, ...(tracestate !== undefined && { tracestate }) } }),
  };
}

/** The standard puts the key in quotes, and most programs do not. */
function idempotencyKeyOf(header: string): string {
  const key = /^"(.*)"$/.exec(header)?.[1]?.replace(/\\(["\\])/g, '$1') ?? header;
  if (key === '') throw bad('Idempotency-Key is empty: give it a value, or leave it out');
  return textOf(Buffer.from(key, 'latin1'));
}

/** curl sends the text of a header as UTF-8, but fetch() and Python as Latin-1. */
export function textOf(bytes: Buffer): string {
  const utf8 = bytes.toString();
  return Buffer.from(utf8).equals(bytes) ? utf8 : bytes.toString('latin1');
}
