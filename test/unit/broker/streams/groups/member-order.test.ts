import { expect, test, vi } from 'vitest';
import { GroupService } from '../../../../../src/broker/streams/groups/service.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { FailingStream, JOIN, MEMBER } from '../retries/failing-stream.ts';

test.each(['leave', 'release'])('a %s does not overtake a send-back', async (kind) => {
  const stream = new FailingStream();
  const request = stream.received([{}, {}]);
  const sentBack = stream.broker.request(stream.session, Op.sendBack, request);
  const queues = [{ topic: 'jobs', queueId: 0, epoch: request.epoch, offset: 0 }];
  expect(
    await (kind === 'leave' ? stream.ask(Op.groupLeave, MEMBER) : stream.ask(Op.groupRelease, { ...MEMBER, queues })),
  ).toEqual({});
  expect([stream.session.answers.get(sentBack), await stream.retrying()]).toEqual([{ errors: [0, 0] }, 2]);
});

test('a leave waits for a series that must be proposed again, and a later join waits for the leave', async () => {
  const stream = new FailingStream();
  const request = stream.received([{}, {}]);
  await stream.ask(Op.sendBack, { ...request, messages: request.messages.slice(1) });
  stream.broker.request(stream.session, Op.sendBack, request);
  stream.broker.request(stream.session, Op.groupLeave, MEMBER);
  await stream.ask(Op.groupJoin, JOIN);
  expect([await stream.retrying(), stream.state.groups.named('g')?.members.size]).toEqual([2, 1]);
});

test('a leave does not overtake a join that waits until abandoned pops are forgotten', async () => {
  const stream = new FailingStream();
  stream.sendJobs(1);
  await stream.pop();
  await stream.pass(60_000);
  stream.broker.request(stream.session, Op.groupJoin, JOIN);
  await stream.ask(Op.groupLeave, MEMBER);
  expect(stream.state.groups.named('g')?.members.size).toBe(0);
});

test.each([false, true])('an unexpected error fails only its own request (it has waited: %s)', async (waits) => {
  const stream = new FailingStream();
  const request = stream.received([{}]);
  vi.spyOn(GroupService.prototype, 'leave').mockImplementationOnce(() => {
    throw new TypeError('unexpected');
  });
  if (waits) stream.broker.request(stream.session, Op.sendBack, request);
  expect(await stream.ask(Op.groupLeave, MEMBER)).toBe('INTERNAL');
  expect(await stream.ask(Op.groupLeave, MEMBER)).toEqual({});
});
