import { expect, test } from 'vitest';
import type { Task } from '../../../../src/base/task.ts';
import { ReadQueue } from '../../../../src/broker/requests/read-queue.ts';
import type { Session } from '../../../../src/broker/requests/session.ts';
import type { Scheduler } from '../../../../src/io/scheduler.ts';

test('waiting reads begin eight at a time, and a later one with budget does not overtake them', () => {
  const tasks: Task[] = [];
  let hasBudget = false;
  const scheduler = { shouldYield: () => !hasBudget, spawn: (task: Task) => tasks.push(task) };
  const queue = new ReadQueue(scheduler as unknown as Scheduler);
  const [session, other] = [{}, {}] as [Session, Session];
  const begun: (number | string)[] = [];

  for (let read = 0; read < 10; read++) queue.add(session, () => begun.push(read));
  hasBudget = true;
  queue.add(session, () => begun.push(10));
  queue.add(other, () => begun.push('other'));
  expect(begun.splice(0)).toEqual(['other']);

  hasBudget = false;
  tasks[0]?.next();
  expect(begun.splice(0)).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  expect([tasks[0]?.next().done, begun]).toEqual([true, [8, 9, 10]]);
});
