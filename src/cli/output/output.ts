import { jsonLine, printable } from '../../base/printable.ts';
import { standardOutput } from '../../io/node/line-output.ts';
import type { Context } from '../context.ts';

export type Cell = string | number | boolean | null;

/**
 * Waits until data is written, for commands that commit afterwards.
 * @returns null, or the error; EPIPE = the reader has closed the pipe
 */
export function writeThrough(context: Context, data: string | Uint8Array): Promise<NodeJS.ErrnoException | null> {
  return new Promise((resolve) => {
    context.stdout.write(data, (error) => resolve(error ?? null));
  });
}

/** @param fd 1: data, 2: all other output */
function put(context: Context, fd: 1 | 2, text: string): void {
  const stream = fd === 1 ? context.stdout : context.stderr;
  const isOwn = stream === (fd === 1 ? process.stdout : process.stderr);
  if (context.neverWaits && isOwn) standardOutput(fd).write(text);
  else stream.write(text);
}

/** The only control characters that text from users may contain: others could control the terminal. */
const LAYOUT = '\n\t';
const EXCERPT_CHARACTERS = 60;

/** Writes text for people to stdout. A closed pipe (`… | head`) ends the program quietly. */
export function write(context: Context, text: string): void {
  put(context, 1, printable(text, LAYOUT));
}

/** Writes one JSON document as one line. */
export function writeJson(context: Context, value: unknown): void {
  put(context, 1, jsonLine(value));
}

export function note(context: Context, text: string): void {
  put(context, 2, `${printable(text, LAYOUT)}\n`);
}

/** A name and its value, which may be a list of lines. */
export type Field = readonly [name: string, value: string | readonly string[]];

/**
 * Formats one name and value per line; line breaks within a string are escaped. The further lines of a list are
 * indented like its first, so that none of them can pass for a field.
 */
export function formatFields(rows: readonly Field[], nameWidth: number): string {
  // A name that does not fit its column, such as a user's key, still needs a gap before its value.
  const cellOf = (name: string): string => `${name} `.padEnd(nameWidth);
  const textOf = ([name, value]: Field): string => {
    const cell = cellOf(printable(name));
    const lines = [value].flat().map((line) => printable(line));
    return `${cell}${lines.join(`\n${' '.repeat(cell.length)}`)}\n`;
  };
  return rows.map(textOf).join('');
}

/** Shortens a body for a table. */
export function excerpt(body: string | null): string {
  // Cut between characters, not within a surrogate pair.
  return [...(body ?? '(binary)').slice(0, 2 * EXCERPT_CHARACTERS)].slice(0, EXCERPT_CHARACTERS).join('');
}

/** Formats columns for people: numbers are aligned right, everything else left. */
export function formatTable(header: readonly string[], rows: readonly (readonly Cell[])[]): string {
  const shown = rows.map((row) => row.map((cell) => (cell === null || cell === '' ? '-' : printable(String(cell)))));
  const widths = header.map((name, at) => Math.max(name.length, ...shown.map((row) => (row[at] ?? '').length)));
  const right = header.map(
    (_, at) => rows.length > 0 && rows.every((row) => typeof row[at] === 'number' || row[at] === null),
  );
  const line = (cells: readonly string[]): string =>
    cells
      .map((cell, at) => (right[at] ? cell.padStart(widths[at] as number) : cell.padEnd(widths[at] as number)))
      .join('  ')
      .trimEnd();
  return `${[line(header.map((name) => name.toUpperCase())), ...shown.map(line)].join('\n')}\n`;
}

/** Prints at most one line per interval to stderr, to show the progress of long work. */
export class Progress {
  readonly #context: Context;
  readonly #intervalMs: number;
  #lastMs = performance.now();

  constructor(context: Context, intervalMs = 1000) {
    this.#context = context;
    this.#intervalMs = intervalMs;
  }

  /** Calls `text` only if the interval has passed. */
  tick(text: () => string): void {
    const nowMs = performance.now();
    if (nowMs - this.#lastMs < this.#intervalMs) return;
    this.#lastMs = nowMs;
    note(this.#context, text());
  }
}

export function grouped(value: number): string {
  return Math.round(value).toLocaleString('en-US');
}
