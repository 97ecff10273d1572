/**
 * How a check counts. Tests of vitest count one by one, and every other check as one. A skipped test counts as failed,
 * and so does a run that ends without a report, without a test, or with an error outside its tests.
 */
import { readFileSync } from 'node:fs';
import type { JsonTestResult, JsonTestResults } from 'vitest/node';

export interface Outcome {
  readonly passed: number;
  readonly failed: number;
  /** Why the check failed; empty if it passed. */
  readonly reasons: readonly string[];
}

/** An exit code, or else the signal or error that ended a command. */
export type Exit = number | string;

const REASON_LINES = 8;

export function outcomeOfExit(exit: Exit): Outcome {
  return exit === 0 ? { passed: 1, failed: 0, reasons: [] } : { passed: 0, failed: 1, reasons: [`ended with ${exit}`] };
}

/** @param titles the pattern of vitest's -t, which reports all other tests as skipped */
export function outcomeOfTests(exit: Exit, reportFile: string, titles = ''): Outcome {
  const report = readReport(reportFile);
  if (report === null) return { passed: 0, failed: 1, reasons: [`ended with ${exit}, and without a report`] };

  const { numPassedTests: passed, numFailedTests, testResults: files } = report;
  const failed = numFailedTests + files.flatMap((file) => skippedIn(file, titles)).length;
  if (exit === 0 && passed > 0 && failed === 0) return { passed, failed, reasons: [] };

  const reasons = [
    `ended with ${exit}, and ${passed} tests passed`,
    ...files.flatMap((file) => reasonsIn(file, titles)),
  ];
  return { passed, failed: Math.max(1, failed), reasons };
}

export function readReport(file: string): JsonTestResults | null {
  try {
    return JSON.parse(readFileSync(file, 'utf8')) as JsonTestResults;
  } catch {
    return null;
  }
}

function skippedIn({ assertionResults }: JsonTestResult, titles: string): string[] {
  const skipped = assertionResults.filter(({ status }) => status !== 'passed' && status !== 'failed');
  return skipped.map(({ fullName }) => fullName).filter((title) => new RegExp(titles).test(title));
}

function reasonsIn(file: JsonTestResult, titles: string): string[] {
  const reasons: string[] = [];
  // A file has a message of its own if it could not be loaded, or if a hook failed. Its tests are then skipped.
  if (file.status === 'failed') reasons.push(reason(`failed: ${file.name}`, file.message));

  const skipped = skippedIn(file, titles);
  if (skipped.length > 0) reasons.push(reason(`skipped: ${skipped.length} tests of ${file.name}`, skipped[0]));

  for (const { status, fullName, failureMessages } of file.assertionResults)
    if (status === 'failed') reasons.push(reason(`failed: ${fullName}`, failureMessages?.join('\n')));
  return reasons;
}

const reason = (heading: string, detail = ''): string =>
  [`  ${heading}`, ...detail.split('\n', REASON_LINES)].join('\n    ').trimEnd();
