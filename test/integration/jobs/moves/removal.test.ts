import { expect, test } from 'vitest';
import type { Interceptor } from '../../../../src/client/admin/group-port.ts';
import { TopicAdmin } from '../../../../src/client/admin/topics/topic-admin.ts';
import { NonRetryableError } from '../../../../src/index.ts';
import { type ErrorCode, LedgerError } from '../../../../src/protocol/errors.ts';
import { Op, type RequestOp } from '../../../../src/protocol/operations.ts';
import { DAY_MS, inLab, type Lab, range } from './lab.ts';

const PAID = { dedupKey: 'paid', dedupWindowMs: DAY_MS };

/** Commands whose requests of these kinds are refused. */
function refusing({ port }: Lab, code: ErrorCode, ...ops: RequestOp[]) {
  const intercept: Interceptor = (request, send) =>
    ops.includes(request.op) ? Promise.reject(new LedgerError(code)) : send(request);
  return new TopicAdmin(port.through(intercept));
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
  await port.askLeader('a', Op.retentionSet, { name: topic, retentionMs, maxBytes: 2 ** 30 });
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
    const topics = refusing(lab, 'DISK_FULL', Op.moveKeysIn);
    await pay({ ...lab, topics });
    await expect(topics.remove('a', false)).rejects.toThrow('keys of q cannot leave');
  }));

test('a user who may not move jobs removes a group that has no keys', () =>
  inLab(async (lab) => {
    await lab.topics.drain('a');
    await refusing(lab, 'NO_PERMISSION', Op.moveJobsIn, Op.moveKeysIn).remove('a', false);
  }));

test('the removal by such a user waits for the windows of keys', () =>
  inLab(async (lab) => {
    const topics = refusing(lab, 'NO_PERMISSION', Op.moveJobsIn, Op.moveKeysIn);
    await pay({ ...lab, topics });
    await expect(topics.remove('a', false)).rejects.toThrow('deduplication keys of q whose windows are open');
  }));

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

/** Leaves a drained `a` with one dead letter. */
async function failOne({ queue, topics }: Lab) {
  const worker = await queue.work(() => Promise.reject(new NonRetryableError('no')), { onError: () => {} });
  await queue.add('x');
  await queue.idle();
  await worker.close();
  await topics.drain('a');
}

test.each(['replayed', 'purged'])('a removal is refused until the dead letters are %s', (how) =>
  inLab(async (lab) => {
    await failOne(lab);
    await expect(lab.topics.remove('a', false)).rejects.toThrow('group q has 1 dead letter');

    const admin = lab.app.admin();
    await (how === 'purged' ? admin.purgeDeadLetters('q') : admin.deadLetters('q').replayAll());
    await lab.topics.remove('a', false);
  }),
);

test('the dead letters of a deleted consumer group hold up a removal, too', () =>
  inLab(async (lab) => {
    await failOne(lab);
    expect(await lab.app.admin().deleteGroup('q', { force: true })).toBe(1);
    await expect(lab.topics.remove('a', false)).rejects.toThrow('group q has 1 dead letter');
  }));

test('only a forced removal gives up results, and it names them', () =>
  inLab(async ({ queue, topics }) => {
    await queue.work(() => 'done');
    await queue.result(await queue.add('x', { keepResult: true }));
    await topics.drain('a');
    await expect(topics.remove('a', false)).rejects.toThrow('it keeps 1 result of jobs');

    const losses: string[] = [];
    await topics.remove('a', true, undefined, (what) => losses.push(what));
    expect(losses).toEqual(['it keeps 1 result of jobs']);
  }));
