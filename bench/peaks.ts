/** Prints the completed against the offered load, for LedgerMQ and its rivals. README.md describes the method. */
import { measure, prepare, printTable, TITLES } from './contenders.ts';
import { cell, markdownTable } from './ranges.ts';
import type { Peak, Stage } from './rivals/node/peak.ts';

const FIGURES: readonly ((stage: Stage) => number)[] = [
  ({ confirmed }) => confirmed,
  ({ worked }) => worked,
  ({ waitMs }) => waitMs / 1_000,
];

/** @param columns by contender, the rounds that have not failed */
function peaksTable(columns: ReadonlyMap<string, readonly Peak[]>): string {
  const all = [...columns.values()];
  const loads = all.flat()[0]?.stages.map(({ load }) => load) ?? [];
  const at = (rounds: readonly Peak[], load: number, figure: (stage: Stage) => number): string =>
    cell(rounds.flatMap(({ stages }) => stages.filter((stage) => stage.load === load).map(figure)));
  const row = (label: string, cellOf: (rounds: readonly Peak[]) => string): string[] => [label, ...all.map(cellOf)];
  const ratesRow = (load: number): string[] =>
    row(`at ${load} times that: confirmed; worked; wait in s`, (rounds) =>
      FIGURES.map((figure) => at(rounds, load, figure)).join('; '),
    );

  const most = Math.max(...loads);
  return markdownTable(
    ['jobs a second', ...columns.keys().map((script) => TITLES[script] as string)],
    [
      row('capacity', (rounds) => cell(rounds.map(({ capacity }) => capacity))),
      ...loads.map(ratesRow),
      row(`at ${most} times: offered`, (rounds) => at(rounds, most, ({ offered }) => offered)),
      row(`at ${most} times: outcome unknown`, (rounds) => at(rounds, most, ({ unknown }) => unknown)),
    ],
  );
}

const { scripts, rounds } = prepare('nats bullmq');
const columns = new Map(scripts.map((script): [string, Peak[]] => [script, []]));
for (let round = 1; round <= rounds; round++) {
  for (const [script, results] of columns) {
    console.error(`round ${round} of ${rounds}: ${script}`);
    results.push(...measure<Peak>(script, 'peak'));
  }
}
printTable(peaksTable(columns), rounds);
