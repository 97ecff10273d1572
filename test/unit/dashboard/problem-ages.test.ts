import { expect, test } from 'vitest';
import type { Finding } from '../../../src/dashboard/diagnosis/finding.ts';
import { ProblemAges } from '../../../src/dashboard/diagnosis/problems.ts';

const PROBLEM: Finding = {
  kind: 'diskHigh',
  severity: 'warning',
  title: 'Disk nearly full',
  object: 'a-1',
  link: null,
  remedy: '',
};

test('an age that only the dashboard knows is a lower bound, and leaves out the time in which no page was open', () => {
  const ages = new ProblemAges();
  ages.dated([PROBLEM], 0);
  expect(ages.dated([PROBLEM], 5_000)).toEqual([{ ...PROBLEM, forMs: 5_000, mayBeOlder: true }]);
  expect(ages.dated([PROBLEM], 3_600_000)).toMatchObject([{ forMs: 0 }]);
  expect(ages.dated([{ ...PROBLEM, forMs: 9_000 }], 3_601_000)).toEqual([{ ...PROBLEM, forMs: 9_000 }]);
});

test('a moment that the brokers know is a lower bound, too', () => {
  expect(new ProblemAges().dated([{ ...PROBLEM, seenAtMs: 1_000 }], 601_000)).toEqual([
    { ...PROBLEM, forMs: 600_000, mayBeOlder: true },
  ]);
});
