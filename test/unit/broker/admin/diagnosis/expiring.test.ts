import { expect, test } from 'vitest';
import { retentionFindings } from '../../../../../src/dashboard/diagnosis/findings.ts';
import type { Diagnosis } from '../../../../../src/protocol/operations/diagnosis.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { DAY, FilledLog, HOUR } from '../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';

/** A log of several segments, all written at one time. */
function filled(): FilledLog {
  const log = new FilledLog();
  for (let i = 0; i < 9; i++) log.broker.sent(log.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: i }));
  return log;
}

/** @returns the remedies for a group whose next message in U has this age */
async function remedies(log: FilledLog, ageMs: number): Promise<string[]> {
  const diagnosis = (await log.ask(Op.diagnose, {})) as Diagnosis;
  const queue = { topic: 'U', brokerName: 'a', queueId: 0, owner: '', committedOffset: 0, maxOffset: 9, lag: 9, ageMs };
  return retentionFindings({ retention: new Map([['a', diagnosis]]) }, 'g', [queue]).map(({ remedy }) => remedy);
}

test('a group is warned in the last fifth of the retention, unless its topic is kept for longer', async () => {
  const log = filled();
  log.command({ type: 'backlogPolicySet', topic: 'U', policy: 'drop' });
  await log.pass(57 * HOUR);
  expect(await remedies(log, 57 * HOUR)).toEqual([]);
  await log.pass(HOUR);
  expect(await remedies(log, 58 * HOUR)).toEqual([
    expect.stringMatching(/will soon delete messages of U.*raise retentionHours/),
  ]);
  expect(await remedies(log, HOUR)).toEqual([]);
  await log.ask(Op.retentionSet, { name: 'U', retentionMs: 30 * DAY, maxBytes: 1 << 30 });
  expect(await remedies(log, 58 * HOUR)).toEqual([]);
  expect(await remedies(log, 25 * DAY)).toHaveLength(1);
});

test('a group whose backlog is kept is not warned of its age', async () => {
  const log = filled();
  await log.pass(58 * HOUR);
  expect(await remedies(log, 58 * HOUR)).toEqual([]);
});

test('a group is warned when the log is near its maximum size, however young its messages are', async () => {
  const log = filled();
  log.command({ type: 'setSetting', name: 'retentionBytes', value: 2 * log.broker.machine.endPosition });
  await log.pass(1_000);
  expect(await remedies(log, 1_000)).toEqual([]);
  log.command({ type: 'setSetting', name: 'retentionBytes', value: log.broker.machine.endPosition + 2_000 });
  expect(await remedies(log, 1_000)).toEqual([expect.stringContaining('raise retentionBytes')]);
  expect(await remedies(log, 10)).toEqual([]);
});
