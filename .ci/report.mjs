// What a JSON report of vitest says, for .ci/run: the line `passed failed`, then the name of everything that did not pass and why.
// usage: report.mjs FILE [TITLES]. TITLES is the pattern of vitest's -t, which reports all other tests as skipped.
import { readFileSync } from 'node:fs';

const REASON_LINES = 8;
const report = JSON.parse(readFileSync(process.argv[2], 'utf8'));
const titles = new RegExp(process.argv[3] ?? '');
const isSkipped = ({ status, fullName }) => status !== 'passed' && status !== 'failed' && titles.test(fullName);
const notRun = report.testResults.flatMap((file) => file.assertionResults).filter(isSkipped).length;
console.log(report.numPassedTests, report.numFailedTests + notRun);
for (const file of report.testResults) {
  // A file has a message of its own if it could not be loaded, or if a hook failed. Its tests are then skipped.
  if (file.status === 'failed') print('failed', file.name, file.message ?? '');
  const skipped = file.assertionResults.filter(isSkipped);
  if (skipped.length > 0) print('skipped', `${skipped.length} tests of ${file.name}`, skipped[0].fullName);
  for (const { status, fullName, failureMessages } of file.assertionResults) {
    if (status === 'failed') print(status, fullName, (failureMessages ?? []).join('\n'));
  }
}

function print(status, name, reason) {
  const lines = reason.split('\n', REASON_LINES).map((line) => `    ${line}`);
  console.log([`  ${status}: ${name}`, ...lines].join('\n').trimEnd());
}
