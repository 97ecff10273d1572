import { pino } from 'pino';
import { printableJson } from '../base/printable.ts';
import type { Clock } from '../io/clock.ts';
import type { LineOutput } from '../io/output.ts';
import { EVENTS, type EventName, EXPLANATIONS } from './events.ts';

type Log = (fields: object | string, event?: string) => void;

/** The logger that the broker uses; pino's loggers implement it. */
export interface Logger {
  readonly trace: Log;
  readonly debug: Log;
  readonly info: Log;
  readonly warn: Log;
  readonly error: Log;
  readonly fatal: Log;
}

export interface LoggerOptions {
  /** trace … fatal, or silent. */
  readonly level: string;
  /** Fields of every line: broker, replica. */
  readonly fields: Readonly<Record<string, string | number>>;
  readonly clock: Pick<Clock, 'wallMs'>;
  /**
   * Default: pino's own writer, which blocks if the reader of standard output does. A broker passes its own
   * (`Io.output`).
   */
  readonly destination?: { write(line: string): void } | LineOutput | undefined;
}

/**
 * Writes one JSON line per event: `{"level":"info","time":…,"event":"…", …}`, followed by the event's fields. A line
 * never contains bytes of a message: binary fields are replaced by their length at any depth.
 */
export function createLogger(options: LoggerOptions): Logger {
  const settings = {
    level: options.level,
    base: options.fields,
    messageKey: 'event',
    timestamp: () => `,"time":${options.clock.wallMs()}`,
    hooks: { streamWrite: printableJson },
    formatters: {
      level: (label: string) => ({ level: label }),
      log: (fields: Record<string, unknown>) => withoutBytes(fields, 0) as Record<string, unknown>,
    },
  };
  const { destination } = options;
  if (destination === undefined) return pino(settings);
  const logger = pino(settings, destination);
  if ('onRecovered' in destination)
    destination.onRecovered = (lostLines) => logEvent(logger, 'log lines lost', { lines: lostLines });
  return logger;
}

/** Writes an event with the level and the explanation that it is declared with. */
export function logEvent(logger: Logger, name: EventName, fields: object): void {
  const explanation = EXPLANATIONS[name];
  logger[EVENTS[name]](explanation === undefined ? fields : { ...fields, explanation }, name);
}

/**
 * Maximum depth and width of the fields in a log line. The rest is left out, so that no event writes an endless line.
 */
const MAX_DEPTH = 4;
const MAX_ITEMS = 100;

function withoutBytes(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null || value instanceof Error) return value;
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return `${value.byteLength} bytes`;
  if (depth === MAX_DEPTH) return '…';
  if (Array.isArray(value)) return value.slice(0, MAX_ITEMS).map((item) => withoutBytes(item, depth + 1));
  return Object.fromEntries(
    Object.entries(value)
      .slice(0, MAX_ITEMS)
      .map(([key, item]) => [key, withoutBytes(item, depth + 1)]),
  );
}
