import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test } from 'vitest';
import { atOnce, NO_LIMIT } from '../../../../../../src/base/task.ts';
import { StateLimits } from '../../../../../../src/broker/limits.ts';
import { emptyRow, JobKeyRows } from '../../../../../../src/broker/sending/dedup/state/job-key-rows.ts';
import { NO_ROW } from '../../../../../../src/broker/sending/dedup/state/key-table.ts';
import { encodeCommand } from '../../../../../../src/broker/state/commands.ts';
import { type DedupUntil, JOB_KEY_BOUND_MS } from '../../../../../../src/protocol/dedup.ts';
import { errorCodeOf } from '../../../../../../src/protocol/errors.ts';
import { DROPPED } from '../../../../../../src/protocol/operations/send.ts';
import { Op, type SendOp } from '../../../../../../src/protocol/operations.ts';
import { Property, type PropertyList } from '../../../../../../src/protocol/properties.ts';
import { BatchFlag, batchChecksum } from '../../../../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { type BatchOptions, makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { INVISIBLE_MS, PopBroker } from '../../../../../tools/support/pop-broker.ts';
import { deletedTopic, newTopic } from '../../../../../tools/support/topic-requests.ts';
import { DAY, SmallDisks } from '../../../storage/retention/backlog/small-disks.ts';

const idOf = (low: number): string => `0102030405060708${low.toString(16).toUpperCase().padStart(16, '0')}`;
const keyed = (key: string, until: DedupUntil = 'finished', group = 'g'): PropertyList => [
  [Property.dedupKey, key],
  [Property.dedupGroup, group],
  [Property.dedupUntil, until],
];

class Queue extends PopBroker {
  readonly client = this.session();
  /** The text of the last answer. */
  detail = '';
  op: SendOp = Op.sendJobs;
  #ids = 0;

  /** Ids count the messages of all calls. @returns `stored`, `duplicate` or the code of an error */
  add(properties: readonly PropertyList[], more: BatchOptions = {}, topic = 'T'): string {
    const batch = makeBatch({ properties, idLow: this.#ids, ...more });
    this.#ids += properties.length;
    const request = { oneWay: false, replication: 0, parts: [{ topic, queueId: 0, sizeBytes: batch.length }] };
    const requestId = this.request(this.client, this.op, request, batch);
    this.replica.settle();
    const [error, offset] = this.client.answers.get(requestId) as [number, number];
    this.detail = this.client.details.get(requestId) ?? '';
    return error !== 0 ? errorCodeOf(error) : offset <= DROPPED ? 'duplicate' : 'stored';
  }

  holder(key: string): string | undefined {
    return this.ask(this.client, Op.dedupKeyGet, { topic: 'T', key }).stored?.msgId;
  }

  async finishAll(): Promise<void> {
    for (let popped = await this.pop(this.client); popped.count > 0; popped = await this.pop(this.client))
      this.ack(this.client, popped);
  }

  restart(): void {
    expect(this.machine.restore(this.machine.snapshot())).toBe(true);
  }
}

function limitTo(name: 'maxJobKeys' | 'maxCancelledMessagesSinceV10' | 'maxRemovedRuns', limit: number): void {
  const before = StateLimits[name];
  Object.assign(StateLimits, { [name]: limit });
  onTestFinished(() => void Object.assign(StateLimits, { [name]: before }));
}

describe('a replacing job', () => {
  const LATER = { deferral: { flag: BatchFlag.delayMs, delay: DAY } };

  test.each([
    ['maxCancelledMessagesSinceV10', LATER, 'cancelled messages'],
    ['maxRemovedRuns', {}, 'removed jobs'],
  ] as const)('is refused at %s, and the old job stays', (limit, options, cause) => {
    const queue = new Queue();
    queue.op = Op.sendReplacing;
    queue.add([keyed('k')], options);
    limitTo(limit, 0);
    expect([queue.add([keyed('k')]), queue.detail]).toEqual(['TOO_MANY', expect.stringContaining(cause)]);
    expect(queue.holder('k')).toBe(idOf(0));
  });

  test.each([
    ['its batch', 0, 'stored'],
    ['no other batch', 1, 'duplicate'],
  ])('is announced for %s, also across a snapshot', (_, difference, expected) => {
    const queue = new Queue();
    queue.add([keyed('k')], LATER);
    const checksum = batchChecksum(makeBatch({ properties: [keyed('k')], idLow: 1 }), 0) + difference;
    queue.replica.propose(
      EntryType.command,
      0,
      0,
      0,
      encodeCommand({ type: 'jobsReplace', checksum, mayRemoveQueued: 1 }),
    );
    queue.replica.settle();
    queue.restart();
    expect(queue.add([keyed('k')])).toBe(expected);
  });

  test.each([
    [14, true],
    [15, false],
  ])('at level %i, leaves a running job its retry: %s, also across a snapshot', async (featureLevel, comesAgain) => {
    const queue = new Queue(1, undefined, {}, featureLevel);
    queue.op = Op.sendReplacing;
    queue.add([keyed('k')]);
    const popped = await queue.pop(queue.client);
    queue.add([[...keyed('k'), [Property.endsRunning, '1']]], LATER);
    queue.restart();

    queue.change(queue.client, popped, 0, { state: 'failed' });
    expect(queue.machine.pop.isPopping('g')).toBe(comesAgain);
  });
});

test.each([
  [14, 'stored'],
  [15, 'duplicate'],
])('at level %i, the repetition of a job that has waited beyond its window is %s', (featureLevel, expected) => {
  const queue = new Queue(1, undefined, {}, featureLevel);
  const plain: PropertyList = [
    [Property.dedupKey, 'k'],
    [Property.dedupJob, 'g'],
  ];
  queue.op = Op.sendDeduplicated;
  queue.add([plain]);
  queue.pass(DAY);
  expect(queue.add([plain])).toBe(expected);
});

describe('a key that follows its job', () => {
  test.each([
    ['waits', 'duplicate', 'duplicate'],
    ['is with a worker', 'duplicate', 'stored'],
    ['has lost its worker', 'duplicate', 'stored'],
    ['waits for its retry', 'duplicate', 'duplicate'],
    ['is finished', 'stored', 'stored'],
    ['is removed', 'stored', 'stored'],
    ['is a dead letter', 'stored', 'stored'],
  ])('while the job %s: %s until finished, %s until started, also after a restart', async (state, ...expected) => {
    for (const [at, until] of (['finished', 'started'] as const).entries()) {
      const queue = new Queue();
      const { client } = queue;
      queue.add([keyed('before', until), keyed('k', until), keyed('after', until)]);
      if (state === 'is removed') {
        queue.ack(client, await queue.pop(client, { maxMessages: 1 }));
        await queue.answer(client, queue.request(client, Op.jobRemove, { id: idOf(1), topic: 'T', group: 'g' }));
      } else if (state !== 'waits') {
        const popped = await queue.pop(client);
        const receipt = { group: 'g', topic: 'T', queueId: 0, checkpoint: popped.checkpoint, offset: 1 };
        if (state === 'has lost its worker') queue.pass(2 * INVISIBLE_MS);
        if (state === 'waits for its retry') queue.change(client, popped, 1, { state: 'failed' });
        if (state === 'is finished') queue.ack(client, popped, [1]);
        if (state === 'is a dead letter') await queue.answer(client, queue.request(client, Op.popDeadLetter, receipt));
      }
      queue.restart();
      expect([queue.add([keyed('k', until)]), queue.detail]).toEqual([
        expected[at],
        expected[at] === 'stored' ? '' : idOf(1),
      ]);
    }
  });

  test('is separate for each topic and group', () => {
    const queue = new Queue();
    queue.ask(queue.client, Op.topicPut, newTopic(queue, 'U'));
    const other = keyed('k', 'finished', 'other');
    expect([queue.add([keyed('k')]), queue.add([other]), queue.add([keyed('k')], {}, 'U')]).toEqual([
      'stored',
      'stored',
      'stored',
    ]);
    expect([queue.add([keyed('new'), other]), queue.detail]).toEqual(['duplicate', idOf(1)]);
  });

  test('is free when its job expires, unless that is running', async () => {
    const queue = new Queue();
    const expiry = [Property.expiresAtMs, String(queue.machine.logTimeMs + 5_000)] as const;
    queue.add([
      [...keyed('running'), expiry],
      [...keyed('waiting'), expiry],
    ]);
    await queue.pop(queue.client, { maxMessages: 1 });
    queue.pass(5_000);
    expect([queue.add([keyed('running')]), queue.add([keyed('waiting')])]).toEqual(['duplicate', 'stored']);
  });

  test('lasts for its bound from the due time on', () => {
    const queue = new Queue();
    queue.add([keyed('k')], { deferral: { flag: BatchFlag.delayMs, delay: 39 * DAY } });
    const { stored } = queue.ask(queue.client, Op.dedupKeyGet, { topic: 'T', key: 'k' });
    expect(stored?.untilMs).toBe(queue.machine.logTimeMs + 39 * DAY + JOB_KEY_BOUND_MS);
    queue.add([[...keyed('short'), [Property.dedupWindowMs, '1000']]]);
    queue.pass(1_000);
    expect([queue.holder('k'), queue.holder('short')]).toEqual([idOf(0), undefined]);
  });

  test('follows a delayed job into its queue, beside one that was cancelled', async () => {
    const queue = new Queue();
    const keys = ['a', 'b', 'c'];
    queue.fill(2);
    queue.add(
      keys.map((key) => keyed(key)),
      { idLow: 10, deferral: { flag: BatchFlag.delayMs, delay: 1_000 } },
    );
    await queue.answer(queue.client, queue.request(queue.client, Op.delayCancel, { id: idOf(11), topic: 'T' }));
    queue.restart();
    expect(keys.map((key) => queue.holder(key))).toEqual([idOf(10), undefined, idOf(12)]);
    await queue.finishAll();
    queue.pass(1_000);
    queue.ack(queue.client, await queue.pop(queue.client, { maxMessages: 1, waitMs: 1_000 }));
    expect(keys.map((key) => queue.holder(key))).toEqual([undefined, undefined, idOf(12)]);
  });

  test('follows a delayed job that retention moves within the log', async () => {
    const disks = new SmallDisks();
    const batch = makeBatch({ properties: [keyed('k')], deferral: { flag: BatchFlag.delayMs, delay: 30 * DAY } });
    const request = { oneWay: false, replication: 0, parts: [{ topic: 'jobs', queueId: 0, sizeBytes: batch.length }] };
    disks.broker.request(disks.session, Op.sendJobs, request, batch);
    for (const move of [1, 2]) {
      disks.fill(3);
      await disks.check(4);
      expect(disks.deletedSegments).toBeGreaterThan(3 * (move - 1));
    }
    await disks.check(23);
    const holder = async () => (await disks.ask(Op.dedupKeyGet, { topic: 'jobs', key: 'k' })).stored?.msgId;
    const { checkpoint } = await disks.pop();
    expect(await holder()).toBe(idOf(0));
    await disks.ask(Op.popAck, { group: 'g', topic: 'jobs', receipts: [{ queueId: 0, checkpoint, offset: 0 }] });
    expect(await holder()).toBeUndefined();
    disks.expectSameElsewhere();
  });

  test('names its newest job after trims, and never an older one that retention has kept', async () => {
    const disks = new SmallDisks();
    const newest = async (key: string) =>
      (await disks.ask(Op.dedupKeyNewest, { topic: 'jobs', group: 'g', key })).job?.msgId;
    const send = (op: SendOp, idLow: number, properties: PropertyList, delay: number) => {
      const batch = makeBatch({ idLow, properties: [properties], deferral: { flag: BatchFlag.delayMs, delay } });
      disks.broker.request(
        disks.session,
        op,
        { oneWay: false, replication: 0, parts: [{ topic: 'jobs', queueId: 0, sizeBytes: batch.length }] },
        batch,
      );
    };
    const finishOne = async (offset: number) => {
      const { checkpoint } = await disks.pop();
      await disks.ask(Op.popAck, { group: 'g', topic: 'jobs', receipts: [{ queueId: 0, checkpoint, offset }] });
    };
    send(Op.sendJobs, 1, keyed('long'), 10 * DAY);
    send(Op.sendDeduplicated, 2, [[Property.dedupKey, 'reused']], 30 * DAY);
    await disks.check(1);
    send(Op.sendDeduplicated, 3, [[Property.dedupKey, 'reused']], 1);
    await disks.check(1);
    await finishOne(0);
    expect(await newest('reused')).toBe(idOf(3));

    disks.fill(3);
    await disks.check(7);
    await disks.check(2);
    await finishOne(1);
    expect(disks.deletedSegments).toBeGreaterThan(0);
    expect([await newest('long'), await newest('reused')]).toEqual([idOf(1), undefined]);
  });

  test('a quiet broker group has forgotten only the time of its deleted entries, and not the days since', async () => {
    const disks = new SmallDisks();
    disks.fill(1);
    const lastEntryMs = disks.state.logTimeMs;
    disks.broker.replica.passTime(7 * DAY);
    disks.fill(1);
    await disks.check();
    expect(await disks.ask(Op.dedupKeyNewest, { topic: 'jobs', group: 'g', key: 'k' })).toEqual({
      deletedUntilMs: lastEntryMs,
    });
    disks.expectSameElsewhere();
  });

  test('costs one entry and no read when it is used again', async () => {
    const queue = new Queue();
    queue.add([keyed('k')]);
    await queue.finishAll();
    const before = queue.machine.appliedIndex;
    // add() awaits nothing, so a read could not have ended.
    expect([queue.add([keyed('k')]), queue.machine.appliedIndex - before]).toEqual(['stored', 1]);
  });

  test.each([
    ['an unknown word', [keyed('k', 'later' as DedupUntil)]],
    ['no group', [keyed('k').filter(([name]) => name !== Property.dedupGroup)]],
    ['one key twice', [keyed('k'), keyed('k')]],
  ])('a batch with %s is refused', (_, properties) => expect(new Queue().add(properties)).toBe('BAD_REQUEST'));
});

describe('the table', () => {
  const fill = (queue: Queue, prefix: string, topic = 'T'): number => {
    let keys = 0;
    const batch = (): PropertyList[] => Array.from({ length: 10 }, (_, i) => keyed(`${prefix}${keys + i}`));
    while (queue.add(batch(), {}, topic) === 'stored') keys += 10;
    return keys;
  };

  test('gives a topic its share, and the same again when its jobs have finished or it was deleted', async () => {
    limitTo('maxJobKeys', 500);
    const queue = new Queue();
    queue.ask(queue.client, Op.topicPut, newTopic(queue, 'U'));
    expect([fill(queue, 'a'), queue.detail]).toEqual([
      400,
      expect.stringContaining('400 of at most 500 unfinished jobs'),
    ]);
    await queue.finishAll();
    expect([fill(queue, 'b'), fill(queue, 'c', 'U')]).toEqual([400, 80]);
    queue.ask(queue.client, Op.topicPut, deletedTopic(queue, 'T'));
    expect(fill(queue, 'd', 'U')).toBe(320);
  });

  test('is swept after a backlog has ended in a few entries, and then writes nothing more', async () => {
    const queue = new Queue();
    for (let at = 0; at < 3_000; at += 30) queue.add(Array.from({ length: 30 }, (_, i) => keyed(`k${at + i}`)));
    for (let pops = 0; pops < 3; pops++) queue.ack(queue.client, await queue.pop(queue.client, { maxMessages: 1_000 }));
    const idle = (): number => {
      for (let second = 0; second < 5; second++) {
        queue.pass(1_000);
        queue.replica.settle();
      }
      return queue.machine.appliedIndex;
    };
    expect(idle()).toBe(idle());
    expect(queue.machine.jobKeys.size).toBe(0);
  });

  test('has room for a limited number of groups in a topic', () => {
    const queue = new Queue();
    const results = Array.from({ length: StateLimits.maxJobKeyGroups + 1 }, (_, i) =>
      queue.add([keyed('k', 'finished', `g${i}`)]),
    );
    expect([results.indexOf('TOO_MANY'), queue.detail]).toEqual([
      StateLimits.maxJobKeyGroups,
      expect.stringContaining('consumer groups'),
    ]);
  });

  test('agrees with a map, also as a copy', async () => {
    const step = fc.tuple(fc.constantFrom('add', 'add', 'remove', 'place', 'copy'), fc.nat(60), fc.nat(5));
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 300, size: 'max' }), (steps) => {
        let rows = new JobKeyRows();
        /** The position of each key's batch; null: it is placed. */
        const model = new Map<number, number | null>();
        const rowOf = (key: number): number => rows.find(Uint32Array.of(key % 7, key, 0, 0), 1, 0);
        for (const [kind, key, position] of steps) {
          if (kind === 'copy') rows = new JobKeyRows(atOnce(rows.copy(NO_LIMIT)));
          else if (kind === 'add' && !model.has(key)) {
            rows.add(Uint32Array.of(key % 7, key, 0, 0), new Uint8Array(16), {
              ...emptyRow(),
              topicId: 1,
              messageIndex: key,
              place: position,
            });
            model.set(key, position);
          } else if (kind === 'remove' && model.delete(key)) rows.remove(rowOf(key));
          else if (kind === 'place' && typeof model.get(key) === 'number') {
            rows.move(rowOf(key), position, null);
            model.set(key, null);
          }
          expect([rows.size, rowOf(key) !== NO_ROW]).toEqual([model.size, model.has(key)]);
          const delayed = rows.delayedAt(position).map((row) => rows.read(row, emptyRow()).messageIndex);
          expect(new Set(delayed)).toEqual(new Set([...model.keys()].filter((each) => model.get(each) === position)));
        }
      }),
      { numRuns: 20 },
    );
  });
});

test('one topic cannot use up the cancellations of all', async () => {
  limitTo('maxCancelledMessagesSinceV10', 10);
  const queue = new Queue();
  queue.ask(queue.client, Op.topicPut, newTopic(queue, 'U'));
  const deferral = { flag: BatchFlag.delayMs, delay: DAY };
  queue.sent(queue.client, 'T', 0, makeBatch({ count: 10, deferral }));
  queue.sent(queue.client, 'U', 0, makeBatch({ idLow: 10, deferral }));
  const cancel = (low: number, topic: string) =>
    queue.answer(queue.client, queue.request(queue.client, Op.delayCancel, { id: idOf(low), topic }));
  for (let low = 0; low < 8; low++) expect(await cancel(low, 'T')).toEqual({});
  queue.restart();
  expect([await cancel(8, 'T'), await cancel(10, 'U')]).toEqual(['TOO_MANY', {}]);
});
