import { expect, test } from 'vitest';
import type { GroupPort } from '../../../../src/client/admin/every-group.ts';
import type { Carried } from '../../../../src/client/admin/topics/queue-carrier.ts';
import { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { NonRetryableError } from '../../../../src/index.ts';
import { type ErrorCode, LedgerError } from '../../../../src/protocol/errors.ts';
import { Op, type RequestOp } from '../../../../src/protocol/operations.ts';
import { DAY_MS, inLab, type Lab, range } from './lab.ts';

const PAID = { dedupKey: 'paid', dedupWindowMs: DAY_MS };

/** Commands whose requests of these kinds are refused. */
function refusing({ port }: Lab, code: ErrorCode, ...ops: RequestOp[]) {
  const askLeader: GroupPort['askLeader'] = (brokerName, op, ...rest) =>
    ops.includes(op) ? Promise.reject(new LedgerError(code)) : port.askLeader(brokerName, op, ...rest);
  return new TopicAdmin({ ...port, askLeader });
}

/** Leaves a drained `a` with nothing but a taken key. */
async function pay({ queue, topics, until }: Lab) {
  await queue.add('pay', PAID);
  await queue.work(() => {});
  await until(async () => Object.values(await queue.counts()).every((count) => count !== 1));
  await topics.drain('a');
}

/** Leaves a drained `a` with five consumed invoices. */
async function keepInvoices({ app, port, topics, sleep }: Lab, retentionMs: number) {
  const topic = 'invoices';
  await app.admin().createTopic(topic, { queues: 1 }, ['a', 'b']);
  await port.askLeader('a', Op.retentionSet, { name: topic, retentionMs, maxBytes: 2 ** 30 }, 5_000);
  await app.consumer({ group: 'billing', topic, consumeFromWhere: 'first', handler: () => {} }).start();
  await Promise.all(
    range(5).map(() => app.producer().send({ topic, body: 'x', queue: { topic, brokerName: 'a', queueId: 0 } })),
  );
  await topics.drain('a');
  await sleep(5_000);
}

test('a key stays taken after the removal of its broker group', () =>
  inLab(async (lab) => {
    await pay(lab);
    await lab.topics.remove('a', false);
    lab.kill('a');
    expect(await lab.queue.add('pay', PAID)).toMatchObject({ duplicate: true });
  }));

test('a removal waits for keys that have no room elsewhere', () =>
  inLab(async (lab) => {
    await pay(lab);
    await expect(refusing(lab, 'DISK_FULL', Op.moveKeysIn).remove('a', false)).rejects.toThrow(
      'keys of q cannot leave',
    );
  }));

test.each([true, false])('a user who may not move jobs removes a group, and is warned if it had keys: %s', (hasKeys) =>
  inLab(async (lab) => {
    await (hasKeys ? pay(lab) : lab.topics.drain('a'));
    const carried: Carried[] = [];
    await refusing(lab, 'NO_PERMISSION', Op.moveJobsIn, Op.moveKeysIn).remove('a', false, (each) => carried.push(each));
    expect(carried.some(({ obstacle }) => obstacle !== null)).toBe(hasKeys);
  }),
);

test('a removal is refused while an extended retention keeps messages there', () =>
  inLab(async (lab) => {
    await keepInvoices(lab, 60_000);
    await expect(lab.topics.remove('a', false)).rejects.toThrow('the retention of invoices keeps 5 messages');
    await expect(refusing(lab, 'NO_PERMISSION', Op.queueRange).remove('a', false)).rejects.toThrow('keeps 5 messages');

    await lab.sleep(60_000);
    await lab.topics.remove('a', false);
  }));

test('a forced removal names the messages of an extended retention', () =>
  inLab(async (lab) => {
    await keepInvoices(lab, DAY_MS);
    const losses: string[] = [];
    await lab.topics.remove('a', true, undefined, (what) => losses.push(what));
    expect(losses).toEqual([expect.stringContaining('the retention of invoices keeps 5 messages')]);
  }));

test('dead letters hold up no removal once their extended retention has ended', () =>
  inLab(async ({ queue, port, topics, sleep }) => {
    await queue.work(() => Promise.reject(new NonRetryableError('no')), { onError: () => {} });
    await queue.add('x');
    await port.askLeader('a', Op.retentionSet, { name: '%DLQ%*', retentionMs: 60_000, maxBytes: 2 ** 30 }, 5_000);
    await topics.drain('a');
    await sleep(90_000);
    await topics.remove('a', false);
  }));

test.each(['%DLQ%q', '%DLQ%*'])('dead letters hold up a removal only with the extended retention %s', (name) =>
  inLab(async ({ queue, port, topics, sleep }) => {
    await queue.work(() => Promise.reject(new NonRetryableError('no')), { onError: () => {} });
    await queue.add('x');
    await port.askLeader('a', Op.retentionSet, { name, retentionMs: DAY_MS, maxBytes: 2 ** 30 }, 5_000);
    await topics.drain('a');
    await sleep(5_000);
    await expect(topics.remove('a', false)).rejects.toThrow(`the retention of ${name} keeps 1 dead letter of group q`);

    await port.askLeader('a', Op.retentionRemove, { name }, 5_000);
    await topics.remove('a', false);
  }),
);
