import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { VERSION } from '../../src/base/version.ts';
import { type CheckContext, type CheckResult, checkHistory, type RunSetup } from './checkers/check.ts';
import { SETTINGS } from './cluster/chaos-cluster.ts';
import { mergeHistories, readHistory, writeHistory } from './history.ts';
import type { ChaosOptions } from './options.ts';
import { type Outcome, withOutcome } from './outcome.ts';
import { writeReport } from './report/report.ts';

export interface ChaosVerdict {
  readonly verdict: CheckResult['verdict'];
  /** One line. */
  readonly summary: string;
}

/** The fields of result.json that a repeated check needs. */
interface Kept {
  readonly context: CheckContext;
  readonly outcome: Pick<Outcome, 'problems' | 'doubts'>;
  readonly recoveryMs: readonly number[];
  readonly crashes: Outcome['crashes'];
}

/** Merges the histories, checks them and writes the result files of the run. */
export function judge(
  options: ChaosOptions,
  historyFiles: readonly string[],
  outcome: Outcome,
  say: (text: string) => void,
): ChaosVerdict {
  const { out, schedule, replay, workloads, open } = options;
  const { nemesis, crashes, benchMsgsPerS, verify, problems, doubts } = outcome;
  const { seed, minutes } = schedule;
  const lines = writeHistory(join(out, 'history.jsonl'), mergeHistories(historyFiles));
  say(`${lines} lines of history`);
  for (const [name, { planned, fired }] of Object.entries(nemesis.faults)) say(`${name}: ${fired} of ${planned}`);
  say(
    `${crashes.all} crashes of replicas, ${crashes.withReusedSegment} of them with a reused segment, ${crashes.withCompressedSegment} with a compressed one`,
  );

  const setup: RunSetup = { version: VERSION, workloads, open, settings: SETTINGS };
  const context: CheckContext = { seed, minutes, faults: nemesis.faults, benchMsgsPerS, verify, replay, setup };
  const kept: Kept = { context, outcome: { problems, doubts }, recoveryMs: nemesis.recoveryMs, crashes };
  return check(out, kept, say);
}

/** Repeats the check from the files of an earlier run. @throws Error when there is no history */
export function checkAgain(out: string): ChaosVerdict {
  // The file also has the earlier verdict and its anomalies, which must not be written back.
  const { context, outcome, recoveryMs, crashes } = JSON.parse(readFileSync(join(out, 'result.json'), 'utf8')) as Kept;
  return check(out, { context, outcome, recoveryMs, crashes }, (text) => process.stderr.write(`${text}\n`));
}

function check(out: string, kept: Kept, say: (text: string) => void): ChaosVerdict {
  const { context, outcome } = kept;
  const historyFile = join(out, 'history.jsonl');
  const result = withOutcome(checkHistory(readHistory(historyFile), context), outcome);
  writeFileSync(join(out, 'result.json'), `${JSON.stringify({ ...result, windows: undefined, ...kept }, null, 2)}\n`);
  writeReport(out, readHistory(historyFile), result, context);
  for (const reason of result.reasons) say(reason);
  return { verdict: result.verdict, summary: summaryOf(result, context, out) };
}

function summaryOf(
  { operations, acknowledgedMessages, faultFreeMsgsPerS, reasons }: CheckResult,
  context: CheckContext,
  out: string,
): string {
  const rate = faultFreeMsgsPerS === null ? '?' : Math.round(faultFreeMsgsPerS);
  const figures = [
    `${operations.ok} of ${operations.all} operations`,
    `${acknowledgedMessages} messages acknowledged`,
    `${rate} messages/s without faults (bench ${context.benchMsgsPerS})`,
  ];
  const [first, ...more] = reasons;
  const why = first === undefined ? '' : `; ${first}${more.length > 0 ? ` and ${more.length} more` : ''}`;
  return `seed ${context.seed}: ${figures.join(', ')}${why}; ${out}`;
}
