import { expect, test } from 'vitest';
import { type HistoryLine, MAX_LANES, PROCESSES_PER_LANE } from '../history.ts';
import { feed } from './operation.ts';
import { MAX_STALL_S, StalledChecker } from './stalled.ts';

const SECONDS = 4 * MAX_STALL_S;

/** Two workers send once a second. @param succeeds by worker and second; null: the send never ends */
function anomalies(succeeds: (worker: number, second: number) => boolean | null): string[] {
  const lines: HistoryLine[] = [];
  for (let second = 0; second < SECONDS; second++) {
    for (const worker of [0, 1]) {
      const line = {
        time: second * 1e9,
        process: worker * MAX_LANES * PROCESSES_PER_LANE + second,
        f: 'send',
        value: {},
      };
      lines.push({ ...line, index: lines.length, type: 'invoke' });
      const isOk = succeeds(worker, second);
      if (isOk !== null) lines.push({ ...line, index: lines.length, type: isOk ? 'ok' : 'info' });
    }
  }
  const checker = new StalledChecker();
  feed(lines, [checker], () => {});
  return checker.end().map(({ text }) => text);
}

test('a client that fails for long while another succeeds is reported once', () => {
  expect(anomalies((worker, second) => worker === 0 || second < 10)).toEqual([
    `send of worker 1 has not succeeded for ${MAX_STALL_S + 1} s in which other clients have`,
  ]);
});

test('so is a client whose sends never end', () => {
  expect(anomalies((worker) => worker === 0 || null)).toHaveLength(1);
});

test('a long time in which nobody succeeds is no stall, and neither are many short ones', () => {
  expect(anomalies((_worker, second) => second < 10 || second > SECONDS - 10)).toEqual([]);
  expect(anomalies((worker, second) => worker === 0 || second % MAX_STALL_S === 0)).toEqual([]);
});
