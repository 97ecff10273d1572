/** Runs a row of the scripts in rivals/ on LedgerMQ and its rivals, for the programs that print one table. */
import { spawnSync } from 'node:child_process';
import { availableParallelism, cpus } from 'node:os';
import { basename, join } from 'node:path';

const PROGRAM = basename(process.argv[1] ?? '');

/** By the name of their script in rivals/. */
export const TITLES: Readonly<Record<string, string>> = {
  ledgermq: 'LedgerMQ',
  nats: 'NATS',
  bullmq: 'BullMQ, no replicas',
  'nats-go': 'NATS, Go client',
  floor: 'the floor',
  before: `LedgerMQ at ${process.env['BEFORE']}`,
};

/** Without a row, the script only installs. @returns its output; null if it has failed */
function run(script: string, ...row: string[]): string | null {
  const env = { ...process.env, SYNCED: 'yes' };
  const program = join(import.meta.dirname, 'rivals', `${script}.sh`);
  const { status, stdout } = spawnSync(program, row, { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });
  if (status === 0) return stdout;
  console.error(`${PROGRAM}: ${[script, ...row].join(' ')} failed`);
  process.exitCode = 1;
  return null;
}

/** @returns no result if the script has failed, or lacks the row */
export function measure<Result>(script: string, row: string): Result[] {
  const line = run(script, row);
  if (line === null || line === '') return [];
  console.error(line);
  return [JSON.parse(line) as Result];
}

function refuse(cause: string): never {
  console.error(`${PROGRAM}: ${cause}`);
  process.exit(2);
}

/** Reads the variables RIVALS and ROUNDS, and installs the contenders. Ends the program if that fails. */
export function prepare(defaultRivals: string): { scripts: string[]; rounds: number } {
  if (process.argv.length > 2) refuse('takes no arguments; bench/README.md describes its variables');
  const { ROUNDS = '3', RIVALS = defaultRivals } = process.env;
  // All rivals sync here, so their names in compare.sh mean the same.
  const scripts = [...new Set(['ledgermq', ...(RIVALS.replaceAll('-synced', '').match(/\S+/g) ?? [])])];
  const known = ['ledgermq', ...defaultRivals.split(' '), 'before'];
  const unknown = scripts.find((script) => !known.includes(script));
  if (unknown !== undefined) refuse(`RIVALS has ${unknown}; use some of: ${known.slice(1).join(' ')}`);
  if (!/^[1-9]\d*$/.test(ROUNDS)) refuse(`ROUNDS=${ROUNDS}: use a whole number from 1`);
  if (!scripts.every((script) => run(script) !== null)) process.exit();
  return { scripts, rounds: Number(ROUNDS) };
}

export function printTable(table: string, rounds: number): void {
  const machine = `${availableParallelism()} cores (${cpus()[0]?.model.trim()}), with Node ${process.versions.node}`;
  console.log(`${rounds === 1 ? 'One round' : `Medians and ranges of ${rounds} rounds`} on ${machine}.\n\n${table}`);
}
