import { type Command, InvalidArgumentError } from 'commander';
import { parseDurationMs, parseSize, unitProblem } from '../../base/units.ts';
import { unquoted } from '../../config/parse-value.ts';
import { Perm } from '../../protocol/perm.ts';
import { DEFAULT_ENDPOINT } from '../connection/addresses.ts';
import type { BrokerFlags } from '../connection/chosen-context.ts';
import type { Context } from '../context.ts';
import { timeOption } from './times.ts';

const HOUR_MS = 3_600_000;

export interface ClientFlags extends BrokerFlags {
  readonly json?: boolean;
}

export const CONTEXT_FLAG = [
  '--context <name>',
  'use the addresses and the login of this context (or LEDGERMQ_CONTEXT)',
] as const;

/** Adds the options of all commands that connect to brokers. */
export function withClientFlags(command: Command, json = 'print one JSON document'): Command {
  return command
    .option(
      '--endpoint <urls>',
      `broker addresses, comma-separated (or LEDGERMQ_ENDPOINT, or a context; default ${DEFAULT_ENDPOINT})`,
    )
    .option(...CONTEXT_FLAG)
    .option('--json', json);
}

/** Returns an option parser for whole numbers in this range. */
export function integer(min: number, max = Number.MAX_SAFE_INTEGER): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^\d+$/.test(text) || value < min || value > max)
      throw new InvalidArgumentError(`Use a whole number, ${min} … ${max}`);
    return value;
  };
}

export function notNegative(text: string): number {
  const value = Number(text);
  if (!(value >= 0 && Number.isFinite(value)) || text.trim() === '')
    throw new InvalidArgumentError('Use a number, 0 or more');
  return value;
}

/** Parses seconds, or a duration with a unit: `90`, `1.5m`, `2h`. */
export function seconds(text: string): number {
  const value = parseDurationMs(unquoted(text), 1000) / 1000;
  if (!(value > 0 && Number.isFinite(value)))
    throw new InvalidArgumentError('Use a number of seconds above 0, or a duration like 500ms, 2m, 1h');
  return value;
}

export function secondsOrNone(text: string): number {
  return /^0+(\.0+)?$/.test(text.trim()) ? 0 : seconds(text);
}

/** Returns a parser for whole hours, or a duration with a unit: `48`, `48h`, `2d`. */
export function hours(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = parseDurationMs(unquoted(text), HOUR_MS) / HOUR_MS;
    if (!Number.isSafeInteger(value) || value < min || value > max)
      throw new InvalidArgumentError(`Use a whole number of hours, ${min} … ${max}, or a duration like 48h, 7d`);
    return value;
  };
}

/** Parses bytes per second as the settings do: `1MiB`, `1MiB/s`. */
export function byteRate(text: string): number {
  return size(1)(unquoted(text).replace(/\s*\/\s*s$/i, ''));
}

/** Returns a parser for bytes, or a size with a unit: `1048576`, `1MiB`. */
export function size(min: number, max = Number.MAX_SAFE_INTEGER): (text: string) => number {
  return (text) => {
    const value = parseSize(unquoted(text));
    const problem = unitProblem(unquoted(text));
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(
      `Use a number of bytes, ${min} … ${max}, or a size like 64MiB${problem === '' ? '' : `; ${problem}`}`,
    );
  };
}

export type From = 'first' | 'last' | { readonly timeMs: number };

/** Returns a parser for `first`, `last` or a time in the past. */
export function fromOption(context: Context): (text: string) => From {
  const time = timeOption(context, 'past');
  return (text) => {
    const word = unquoted(text).toLowerCase();
    return word === 'first' || word === 'last' ? word : { timeMs: time(text) };
  };
}

const PERMS: Readonly<Record<string, number>> = { r: Perm.read, w: Perm.write, rw: Perm.readWrite, '-': 0 };

export function parsePerm(text: string): number {
  const perm = PERMS[text];
  if (perm === undefined) throw new InvalidArgumentError('Use r, w or rw, or - for none');
  return perm;
}

export function showPerm(perm: number): string {
  return Object.keys(PERMS).find((name) => PERMS[name] === perm) ?? String(perm);
}

export function parseReplication(text: string): number {
  const at = ['', 'leader', 'quorum', 'all'].indexOf(text);
  if (at < 1) throw new InvalidArgumentError('Use leader, quorum or all');
  return at;
}

export function showReplication(replication: number): string {
  return ['default', 'leader', 'quorum', 'all'][replication] ?? String(replication);
}
