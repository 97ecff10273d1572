import { expect, test } from 'vitest';
import { FirstCatchUp } from '../../../../../src/broker/admin/access/first-catch-up.ts';

test('it is done when everything is applied that was confirmed at first, and stays so', () => {
  let confirmed: number | null = null;
  let applied = 7;
  const catchUp = new FirstCatchUp({ confirmedIndex: () => confirmed, appliedIndex: () => applied });
  expect(catchUp.isDone).toBe(false);
  confirmed = 9;
  expect(catchUp.isDone).toBe(false);
  // Under load there are always newer entries to apply.
  [confirmed, applied] = [12, 9];
  expect(catchUp.isDone).toBe(true);
  confirmed = null;
  expect(catchUp.isDone).toBe(true);
});
