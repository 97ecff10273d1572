/* The first part of the report: what was tested, and what the run proves. */

import type { CheckContext, CheckerResult, CheckResult } from '../checkers/check.ts';
import { escaped, table } from './html.ts';

const MEANINGS: Readonly<Record<CheckResult['verdict'], string>> = {
  valid: 'nothing wrong was found',
  invalid: 'something wrong was found',
  unknown: 'nothing wrong was found, and this run proves little',
};

const COVERED = 'One broker group of three replicas, as real processes, with synchronous flush and quorum replication.';
const NOT_COVERED = 'Several broker groups, flows of jobs and the standby are left to the simulator (npm run sim).';

export function summary(result: CheckResult, context: CheckContext): string {
  return ['<h1>LedgerMQ under chaos</h1>', verdict(result), setupList(context), checkerTable(result)].join('\n');
}

const isIdle = ({ seen, anomalies }: CheckerResult): boolean => seen === 0 && anomalies.length === 0;

function verdict({ verdict: said, reasons, checkers }: CheckResult): string {
  const idle = checkers.filter(isIdle).length;
  const meaning = `${MEANINGS[said]}${idle === 0 ? '' : `; ${idle} of ${checkers.length} checkers saw nothing`}`;
  const why = reasons.length === 0 ? '' : `<ul>${reasons.map((reason) => `<li>${escaped(reason)}</li>`).join('')}</ul>`;
  return `<div class="verdict ${said}"><strong>${said}</strong><span>${meaning}</span>${why}</div>`;
}

function setupList({ seed, minutes, faults, replay, setup }: CheckContext): string {
  const code = (text: string): string => `<code>${escaped(text)}</code>`;
  const fired = Object.entries(faults).flatMap(([name, tally]) => (tally.fired > 0 ? name : []));
  const rows: [name: string, html: string][] = [
    ['Version', setup === undefined ? 'not recorded' : `LedgerMQ ${escaped(setup.version)}`],
    ['Covered', COVERED],
    ['Not covered', NOT_COVERED],
    ['Faults', `${escaped(fired.join(', ')) || 'None'} in ${minutes} min, seed ${seed}`],
  ];

  if (setup !== undefined) {
    const flags = Object.entries(setup.settings).map(([flag, value]) => code(`--${flag} ${value}`));
    const access = setup.open ? 'No TLS and no logins.' : 'TLS and logins are required.';
    rows.push(['Workloads', escaped(setup.workloads.join(', '))]);
    rows.push(['Settings', `${access} An archive in a directory. Otherwise the defaults, except ${flags.join(', ')}`]);
  }
  if (replay !== undefined) rows.push(['Repeat', code(replay)]);

  return `<dl>${rows.map(([name, html]) => `<dt>${name}</dt><dd>${html}</dd>`).join('')}</dl>`;
}

function checkerTable({ checkers }: CheckResult): string {
  const rows = checkers.map((checker) => [
    escaped(checker.name),
    outcomeOf(checker),
    escaped(checker.guarantee),
    isIdle(checker) ? 'This run does not test it.' : escaped(checker.looked),
  ]);
  return `<h2>Checkers</h2>${table(['checker', 'result', 'guarantee', 'checked'], rows)}`;
}

function outcomeOf(checker: CheckerResult): string {
  const { length } = checker.anomalies;
  if (length > 0) return `<span class="bad">${length} ${length === 1 ? 'anomaly' : 'anomalies'}</span>`;
  return isIdle(checker) ? '<span class="doubt idle">saw nothing</span>' : '<span class="good">no anomaly</span>';
}
