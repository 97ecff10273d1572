import { describe, expect, test } from 'vitest';
import { Account } from './account.ts';
import type { TimedEntry } from './journal.ts';

/** Whether a job of broker group a may finish at both of these times. All times are in seconds. */
function isExcused(times: number[], [began, ended]: [number, number], brokerName = 'a') {
  const entries = times.flatMap((time, at): TimedEntry[] => [
    { event: 'began', run: `${at}`, id: 'job', queue: 'mails', tag: 'bulk', brokerName: 'a', attempt: at + 1, atMs: time * 1000 },
    { event: 'ended', run: `${at}`, outcome: 'finished', atMs: time * 1000 },
  ]);
  const account = new Account({ newEntries: () => entries });
  account.outages.push({ brokerNames: [brokerName], beganMs: began * 1000, endedMs: ended * 1000 });
  account.update();
  return account.excuseCutOffRuns() === 1;
}

describe('a finished job that runs again', () => {
  test('is excused if it finished during a long outage', () => expect(isExcused([110, 200], [100, 190])).toBe(true));

  test('is excused if a long outage began while its report was on its way', () => expect(isExcused([93, 200], [100, 190])).toBe(true));

  test('is a fault after a short outage', () => expect(isExcused([99, 200], [100, 130])).toBe(false));

  test('is a fault after the outage of another broker group', () => expect(isExcused([99, 200], [100, 190], 'b')).toBe(false));

  test('is a fault if it finished long before the outage', () => expect(isExcused([60, 200], [100, 190])).toBe(false));

  test('is a fault if it ran again during its reservation', () => expect(isExcused([99, 101], [100, 190])).toBe(false));

  test('is a fault if it first ran after the outage', () => expect(isExcused([195, 280], [100, 190])).toBe(false));
});
