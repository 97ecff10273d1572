import { expect, test, vi } from 'vitest';
import { apply } from '../../../../../bench/turns/states.ts';
import { atOnce } from '../../../../../src/base/task.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { SecuredBroker } from '../../../../tools/support/broker/secured.ts';
import { create } from '../../../../tools/support/commands.ts';
import { yieldEvery } from '../../../../tools/support/pacing.ts';

const COUNT = 2_000;

test.each([
  ['seesGroup', Op.groupList],
  ['seesTopic', Op.topicList],
] as const)('a list calls %s in steps, also for the names that it leaves out', (method, op) => {
  const secured = new SecuredBroker();
  const { harness } = secured;
  for (let i = 0; i < COUNT; i++) {
    apply(harness.machine, create(`t${i}`, 1));
    harness.machine.groups.setOffset(`g${i}`, 1, 0, 0);
  }
  secured.put('billing', ['Get Topic:orders', 'Get Group:billing']);
  const session = harness.session('billing');
  const check = vi.spyOn(harness.broker.access, method);
  const checksByStep: number[] = [];
  session.respondInSteps = (_op, _requestId, body) => {
    const steps = typeof body === 'function' ? body(yieldEvery(10_000)) : null;
    for (let isDone = false; !isDone; check.mockClear()) {
      isDone = steps?.next().done !== false;
      checksByStep.push(check.mock.calls.length);
    }
  };
  harness.request(session, op, { topics: [] });
  harness.replica.settle();
  expect(checksByStep.reduce((sum, checks) => sum + checks, 0)).toBe(COUNT);
  expect(Math.max(...checksByStep)).toBeLessThan(COUNT / 4);
});

test.each([
  ['groups', Op.groupList],
  ['topics', Op.topicList],
] as const)('a list of %s is not cut short if its user is disabled between the steps', (field, op) => {
  const secured = new SecuredBroker();
  const { harness } = secured;
  for (let i = 0; i < COUNT; i++) {
    apply(harness.machine, create(`t${i}`, 1));
    harness.machine.groups.setOffset(`g${i}`, 1, 0, 0);
  }
  secured.put('billing', ['Get Topic:t*', 'Get Group:g*']);
  const session = harness.session('billing');
  let answer: Record<string, unknown[]> = {};
  session.respondInSteps = (_op, _requestId, body) => {
    if (typeof body !== 'function') return;
    const steps = body(yieldEvery(10_000));
    steps.next();
    secured.put('billing', [], { enabled: false });
    answer = atOnce(steps) as typeof answer;
  };
  harness.request(session, op, { topics: [] });
  harness.replica.settle();
  expect(answer[field]?.length).toBe(COUNT);
});
