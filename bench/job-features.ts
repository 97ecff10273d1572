/**
 * Measures each feature through each interface, beside the plain path and BullMQ. bench/README.md has the method.
 *
 *   node bench/job-features.ts [--only PART,ROW,…] [--rounds 3] [--seed N] [--scale 1] [--alone] [--list]
 */
import { hash, randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { FLOOD, floodTable } from './job-features/flood.ts';
import { type Measured, measurePart, rowsTable } from './job-features/measure.ts';
import type { Row, Sized } from './job-features/row.ts';
import { ADD_ROWS } from './job-features/rows/add.ts';
import { CALL_ROWS } from './job-features/rows/calls.ts';
import { COMMAND_ROWS } from './job-features/rows/commands.ts';
import { FAILURE_ROWS } from './job-features/rows/failures.ts';
import { GRPC_ROWS } from './job-features/rows/grpc.ts';
import { HISTORY_ROWS } from './job-features/rows/history.ts';
import { HTTP_ROWS } from './job-features/rows/http.ts';
import { KEY_ROWS } from './job-features/rows/keys.ts';
import { LIST_ROWS } from './job-features/rows/lists.ts';
import { STEERING_ROWS } from './job-features/rows/steering.ts';
import { STREAM_ROWS } from './job-features/rows/stream.ts';
import { WORKER_ROWS } from './job-features/rows/worker.ts';

const PARTS: Readonly<Record<string, readonly Row[]>> = {
  add: ADD_ROWS,
  worker: WORKER_ROWS,
  keys: KEY_ROWS,
  failures: FAILURE_ROWS,
  calls: CALL_ROWS,
  stream: STREAM_ROWS,
  http: HTTP_ROWS,
  grpc: GRPC_ROWS,
  commands: COMMAND_ROWS,
  lists: LIST_ROWS,
  histories: HISTORY_ROWS,
  steering: STEERING_ROWS,
};

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    rounds: { type: 'string', default: '3' },
    seed: { type: 'string', default: String(randomInt(1_000_000)) },
    scale: { type: 'string', default: '1' },
    alone: { type: 'boolean', default: false },
    list: { type: 'boolean', default: false },
  },
});
const rounds = Number(values.rounds);
const scale = Number(values.scale);
if (!Number.isInteger(rounds) || rounds < 1) throw new Error(`--rounds ${values.rounds}: use a whole number above 0`);
if (!Number.isFinite(scale) || scale <= 0) throw new Error(`--scale ${values.scale}: use a number above 0`);

const names = [...Object.entries(PARTS).map(([part, rows]) => [part, ...rows.map(({ name }) => name)]), [FLOOD.name]];
const only = values.only?.split(',');
const unknown = only?.find((name) => !names.flat().includes(name));
if (unknown !== undefined) throw new Error(`--only ${unknown}: there is no such part or row; --list names them`);
const isChosen = (name: string): boolean => only?.includes(name) ?? true;

/** Depends on no other row, so a seed also repeats the sizes under --only. */
function sizeOf({ name, size }: Sized): number {
  const drawn = hash('sha256', `${values.seed} ${name}`, 'buffer').readUInt32BE() / 2 ** 32;
  return Math.ceil(size * scale * (0.75 + drawn / 2));
}

async function measure(): Promise<void> {
  console.log(`seed ${values.seed}, scale ${scale}, rounds ${rounds}`);
  const measured: Measured[] = [];
  for (const [part, all] of Object.entries(PARTS)) {
    const rows = all.filter(({ name }) => isChosen(part) || isChosen(name));
    if (rows.length > 0) measured.push(...(await measurePart(rows, { rounds, sizeOf, isAlone: values.alone })));
  }
  if (measured.length > 0) console.log(`\n${rowsTable(measured)}`);
  if (isChosen(FLOOD.name)) console.log(`\n${await floodTable(sizeOf(FLOOD), rounds)}`);

  // The workers of a failed load may still be connected.
  if (measured.some(({ hasFailed }) => hasFailed)) process.exit(1);
}

if (values.list) for (const [part, ...rows] of names) console.log(`${part}: ${rows.join(' ')}`);
else await measure();
