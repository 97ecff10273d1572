import { createReadStream, readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { zstdDecompressSync } from 'node:zlib';
import { bodyLines } from '../input/body-lines.ts';
import { type DemoDataOptions, demoFile, FLIGHT_DATA, PARQUET_READER } from './demo-data.ts';

/** A message of the demo: its body, and the key whose order is checked. */
export interface DemoMessage {
  readonly key: string;
  readonly body: string;
}

const FLIGHTS = 200_000;
/** Lines of a file have no key, so they are distributed over this many generated keys. */
export const FILE_KEYS = 100;
const MAX_FILE_LINES = 5_000_000;

interface FlightRow {
  readonly origin: string;
}

/** The first 200,000 rows of flights-3m.parquet of vega-datasets, keyed by origin airport. */
export async function flights(options: DemoDataOptions, rows = FLIGHTS): Promise<DemoMessage[]> {
  const bytes = readFileSync(await demoFile(FLIGHT_DATA, options));
  const reader = pathToFileURL(await demoFile(PARQUET_READER, options));
  const { parquetReadObjects } = (await import(reader.href)) as typeof import('hyparquet');
  const file = bytes.buffer.slice(bytes.byteOffset, bytes.byteOffset + bytes.byteLength);
  const compressors = { ZSTD: (input: Uint8Array) => zstdDecompressSync(input) };
  const read = (await parquetReadObjects({ file, compressors, rowStart: 0, rowEnd: rows })) as unknown as FlightRow[];
  return read.map((row) => ({ key: row.origin, body: JSON.stringify(row, jsonValue) }));
}

/** Converts 64-bit integers for JSON. The values of this data set are far below 2^53, so none loses precision. */
function jsonValue(_key: string, value: unknown): unknown {
  return typeof value === 'bigint' ? Number(value) : value;
}

/** Reads one message from each line. @throws Error when the file is empty or has more than five million lines */
export async function linesOf(path: string): Promise<DemoMessage[]> {
  const messages: DemoMessage[] = [];
  for await (const line of bodyLines(path, createReadStream(path))) {
    if (messages.length === MAX_FILE_LINES)
      throw new Error(`${path} has more than ${MAX_FILE_LINES} lines, the maximum`);
    messages.push({ key: `key-${messages.length % FILE_KEYS}`, body: line });
  }
  if (messages.length === 0) throw new Error(`${path} is empty; each line of the file becomes a message`);
  return messages;
}
