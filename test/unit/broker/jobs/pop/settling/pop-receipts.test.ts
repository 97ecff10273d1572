import { expect, test } from 'vitest';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { INVISIBLE_MS, offsetsOf, PopBroker } from '../../../../../tools/support/pop-broker.ts';

test('a late renewal keeps the rest of its delivery, and names the jobs that another worker has taken', async () => {
  const broker = new PopBroker();
  const [worker, other] = [broker.session(), broker.session()];
  broker.fill(3);
  const { checkpoint } = await broker.pop(worker);
  broker.pass(INVISIBLE_MS);
  expect(offsetsOf(await broker.pop(other, { maxMessages: 1 }))).toEqual([0]);
  const renewal = { group: 'g', topic: 'T', queueId: 0, checkpoint, offsets: [0, 1, 2], invisibleMs: INVISIBLE_MS };
  const answer = broker.ask(worker, Op.popRenew, { ...renewal, consumer: 0, isHeard: true, ageMs: 0, worker: 'open' });
  expect([answer, offsetsOf(await broker.pop(other))]).toEqual([{ isRenewed: true, lost: [0] }, []]);
});

test('a job that its worker gives up is a dead letter after one entry, so a change of leader cannot deliver it again', async () => {
  const broker = new PopBroker();
  const worker = broker.session();
  broker.fill(2);
  const { checkpoint } = await broker.pop(worker);
  const before = broker.machine.appliedIndex;
  const request = { group: 'g', topic: 'T', queueId: 0, checkpoint, offset: 1, reason: 'invalid' };
  expect(await broker.answer(worker, broker.request(worker, Op.popDeadLetter, request))).toEqual({});
  expect([broker.machine.appliedIndex - before, await broker.reasons()]).toEqual([1, ['invalid']]);
  broker.pass(INVISIBLE_MS);
  expect(offsetsOf(await broker.pop(worker))).toEqual([0]);
});

test('a job that its worker gives up goes to no pop that is woken by the same commit', async () => {
  const broker = new PopBroker();
  const [worker, other] = [broker.session(), broker.session()];
  broker.limitConcurrency(2);
  broker.fill(2);
  const { checkpoint } = await broker.pop(worker);
  const receipt = { group: 'g', topic: 'T', queueId: 0, checkpoint };
  const parked = broker.beginPop(other, { waitMs: 20_000 });
  // This retry frees a place under the limit, which wakes the parked pop.
  broker.request(worker, Op.popChange, { ...receipt, offset: 0, invisibleMs: 60_000, state: 'failed' });
  const givenUp = broker.request(worker, Op.popDeadLetter, { ...receipt, offset: 1, reason: 'invalid', member: 'w' });
  expect(await broker.answer(worker, givenUp)).toEqual({});
  expect([other.answers.get(parked), await broker.reasons()]).toEqual([undefined, ['invalid']]);
});
