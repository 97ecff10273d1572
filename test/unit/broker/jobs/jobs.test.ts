import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { StateLimits } from '../../../../src/broker/limits.ts';
import { GroupState } from '../../../../src/broker/streams/groups/state/groups.ts';
import { dedupProperties } from '../../../../src/protocol/dedup.ts';
import { formatMessageId } from '../../../../src/protocol/message-id.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { Property } from '../../../../src/protocol/properties.ts';
import { BatchFlag } from '../../../../src/protocol/record-batch.ts';
import { consumerLags } from '../../../../src/server/monitoring/consumer-lag.ts';
import { countingScheduler } from '../../../tools/support/counting-scheduler.ts';
import { type BatchOptions, makeBatch } from '../../../tools/support/fake-broker.ts';
import { offsetsOf } from '../../../tools/support/pop-broker.ts';
import { DAY, SmallDisks } from '../storage/retention/backlog/small-disks.ts';

const idHigh = Uint8Array.of(9, 9, 9, 9, 9, 9, 9, 9);
const jobOf = (low: number, group = 'g') => ({ id: formatMessageId({ high: idHigh, low }), topic: 'jobs', group });
const UNIQUE = [...dedupProperties('k', DAY), [Property.dedupGroup, 'g'] as const];
const sendOf = (topic: string, { length }: Uint8Array) => ({
  oneWay: false,
  replication: 0,
  parts: [{ topic, queueId: 0, sizeBytes: length }],
});

class Jobs extends SmallDisks {
  /** Stores jobs whose ids are their offsets. */
  constructor(count: number, more: BatchOptions = {}) {
    super();
    if (count > 0) this.broker.sent(this.session, 'jobs', 0, makeBatch({ idHigh, count, ...more }));
  }

  /** The group begins with the first job, and has finished those before `offset`. */
  finishBefore(group: string, offset: number): void {
    this.place(group, 0);
    this.run({ type: 'offsetCommit', commits: [[group, '', [[1, 0, offset, 0]]]] });
  }

  async stateOf(low: number, group?: string) {
    return (await this.ask(Op.jobState, jobOf(low, group))).groups?.[0];
  }

  async remove(low: number, group?: string): Promise<unknown> {
    const answer = await this.ask(Op.jobRemove, jobOf(low, group));
    return answer.isRemoved ?? answer;
  }

  async fail({ checkpoint }: { checkpoint: number }, offset: number): Promise<void> {
    await this.ask(Op.popChange, {
      group: 'g',
      topic: 'jobs',
      queueId: 0,
      checkpoint,
      offset,
      invisibleMs: 60_000,
      state: 'failed',
    });
  }

  async ack({ checkpoint }: { checkpoint: number }, offset: number): Promise<void> {
    await this.ask(Op.popAck, { group: 'g', topic: 'jobs', receipts: [{ queueId: 0, checkpoint, offset }] });
  }

  /** Sends all in one turn; those with properties as unique. @returns their offsets, null for a duplicate */
  async send(...all: BatchOptions[]): Promise<unknown[]> {
    const ids = all.map((options) => {
      const batch = makeBatch({ idHigh, ...options });
      return this.broker.request(
        this.session,
        options.properties ? Op.sendUnique : Op.send,
        sendOf('jobs', batch),
        batch,
      );
    });
    await this.settle();
    return ids
      .map((id) => this.session.answers.get(id) as [number, number])
      .map(([error, offset]) => (error !== 0 ? `error ${error}` : offset < 0 ? null : offset));
  }
}

describe('the state of a job', () => {
  test('is told for each message of a batch, and for each group', async () => {
    const jobs = new Jobs(5);
    const popped = await jobs.pop({ maxMessages: 3 });
    await jobs.ack(popped, 1);
    await jobs.fail(popped, 2);
    jobs.place('other', 0);
    jobs.place('elsewhere', 0, 2);
    expect(await Promise.all([0, 2, 4, 5].map((low) => jobs.stateOf(low)))).toEqual([
      { group: 'g', state: 'inProgress', attempts: 1, consumer: jobs.session.clientId },
      { group: 'g', state: 'retrying', attempts: 1, dueAtMs: jobs.state.logTimeMs + 60_000 },
      { group: 'g', state: 'waiting', before: 1 },
      undefined,
    ]);
    expect((await jobs.ask(Op.jobState, jobOf(1, ''))).groups).toEqual([
      { group: 'g', state: 'finished' },
      { group: 'other', state: 'waiting', before: 1 },
    ]);
    expect(await jobs.ask(Op.jobState, { ...jobOf(1), topic: 'clicks' })).toEqual({ hasMore: false });
  });

  test.each(['id', 'references'])(
    'is found, like its message, if the index also has the other kind under the hash of its %s',
    async (kind) => {
      const jobs = new Jobs(1, { deferral: { flag: BatchFlag.delayMs, delay: 10 } });
      await jobs.check(1);
      jobs.place('g', 0);
      const { ids } = jobs.broker;
      const { position, referencePosition } = ids.references[0] ?? expect.unreachable();
      if (kind === 'id') ids.putIds(idHigh, 0, 1, referencePosition);
      else ids.putReference(position, position);
      expect(await jobs.stateOf(0)).toMatchObject({ state: 'waiting' });
      expect(await jobs.ask(Op.messageGet, { id: jobOf(0).id, topic: '', queueId: 0, offset: 0 })).toMatchObject({
        topic: 'jobs',
      });
    },
  );

  test('is refused for a group that does not read the topic', async () => {
    const jobs = new Jobs(1);
    jobs.place('elsewhere', 0, 2);
    for (const group of ['typo', 'elsewhere'])
      expect(await jobs.ask(Op.jobState, jobOf(0, group))).toBe('GROUP_NOT_FOUND');
    jobs.broker.join(jobs.session, 'members', 'm', ['jobs']);
    expect((await jobs.stateOf(0, 'members'))?.state).toBe('waiting');
  });

  test('is not finished after it was dropped', async () => {
    const jobs = new Jobs(2);
    await jobs.pop({ maxMessages: 1 });
    jobs.run({ type: 'backlogPolicySet', topic: 'jobs', policy: 'drop' });
    jobs.fill(4);
    await jobs.check(7);
    expect([jobs.drops, await jobs.stateOf(0), await jobs.stateOf(1)]).toEqual([
      ['g jobs 2 age'],
      undefined,
      undefined,
    ]);
  });

  test('is not finished after its retry was dropped, although its topic still has it', async () => {
    const jobs = new Jobs(1);
    const member = { group: 'g', member: 'm' };
    await jobs.ask(Op.groupJoin, {
      ...member,
      topics: ['jobs'],
      strategy: 'byClients',
      sessionTimeoutMs: 10_000,
      retries: true,
    });
    const messages = [{ offset: 0, delayLevel: 1, delayMs: 0, attempts: 1 }];
    await jobs.ask(Op.sendBack, { ...member, topic: 'jobs', queueId: 0, epoch: 0, maxReconsumeTimes: 16, messages });
    await jobs.check(1);
    jobs.place('g', 1);
    jobs.finishBefore('other', 1);
    expect((await jobs.stateOf(0))?.state).toBe('retrying');
    jobs.run({ type: 'backlogPolicySet', topic: '*', policy: 'drop' });
    jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: 365 * DAY, maxBytes: 1 << 20 });
    for (let week = 0; week < 2; week++) {
      jobs.fill(4);
      await jobs.check(7);
    }
    expect(jobs.drops).toEqual(['g %RETRY%g 1 age']);
    expect([(await jobs.stateOf(0))?.state, (await jobs.stateOf(0, 'other'))?.state]).toEqual(['unknown', 'finished']);
  });

  test('is a dead letter after the purge, without a place', async () => {
    const jobs = new Jobs(2);
    await jobs.pop({ maxAttempts: 1, maxMessages: 1 });
    jobs.broker.replica.passTime(20_000);
    await jobs.ack(await jobs.pop({ maxAttempts: 1 }), 1);
    jobs.finishBefore('other', 2);
    expect(await jobs.ask(Op.deadLettersPurge, { group: 'g' })).toEqual({ messages: 1 });
    expect(await Promise.all([jobs.stateOf(0), jobs.stateOf(1), jobs.stateOf(0, 'other')])).toEqual([
      { group: 'g', state: 'deadLetter', attempts: 1 },
      { group: 'g', state: 'finished' },
      { group: 'other', state: 'finished', isPassed: true },
    ]);
  });

  test('survives the relocation of backlogs and dead letters, and ends when the letter is removed', async () => {
    const jobs = new Jobs(2);
    await jobs.pop({ maxAttempts: 1, maxMessages: 1 });
    jobs.broker.replica.passTime(20_000);
    await jobs.ack(await jobs.pop({ maxAttempts: 1 }), 1);
    jobs.finishBefore('slow', 1);
    expect(await jobs.stateOf(0)).toMatchObject({ state: 'deadLetter', attempts: 1, letter: { offset: 0 } });
    const statesAfter = async (days: number): Promise<unknown[]> => {
      jobs.fill(4);
      await jobs.check(days);
      return (await Promise.all([jobs.stateOf(0), jobs.stateOf(0, 'slow'), jobs.stateOf(1, 'slow')])).map(
        (job) => job?.state,
      );
    };
    expect(await statesAfter(7)).toEqual(['deadLetter', expect.stringMatching(/finished|notRetained/), 'waiting']);
    expect(jobs.deletedSegments).toBeGreaterThan(0);
    jobs.run({ type: 'offsetCommit', commits: [['slow', '', [[1, 0, 2, 0]]]] });
    expect(await statesAfter(7)).toEqual(['deadLetter', 'notRetained', undefined]);
    await jobs.ask(Op.deadLetterRemove, { group: 'g', offsets: [0] });
    expect(await statesAfter(30)).toEqual([undefined, undefined, undefined]);
  });
});

describe('a dead letter is not dead again', () => {
  /** Job 0 is a dead letter. */
  async function withLetter(): Promise<Jobs> {
    const jobs = new Jobs(1);
    await letDie(jobs);
    return jobs;
  }

  async function letDie(jobs: Jobs): Promise<void> {
    await jobs.pop({ maxAttempts: 1 });
    jobs.broker.replica.passTime(20_000);
    await jobs.pop({ maxAttempts: 1 });
  }

  test('when retention has deleted its finished replay', async () => {
    const jobs = await withLetter();
    jobs.broker.sent(
      jobs.session,
      'jobs',
      0,
      makeBatch({ idHigh, properties: [[[Property.dlqOriginMessageId, jobOf(0).id]]] }),
    );
    await jobs.ack(await jobs.pop(), 1);
    expect((await jobs.stateOf(0))?.state).toBe('finished');
    jobs.fill(4);
    await jobs.check(7);
    // With an earlier mark, the letter would have gone with its replay.
    await jobs.ask(Op.deadLetterMark, { group: 'g', offsets: [0] });
    expect((await jobs.stateOf(0))?.state).toBe('notRetained');
  });

  test.each([
    ['removed', Op.deadLetterRemove, 'removed'],
    ['replayed elsewhere', Op.deadLetterMark, 'notRetained'],
  ] as const)('when it was %s and then purged, also after the next mark', async (_, op, state) => {
    const jobs = await withLetter();
    await jobs.ask(op, { group: 'g', offsets: [0] });
    await jobs.ask(Op.deadLettersPurge, { group: 'g' });
    expect((await jobs.stateOf(0))?.state).toBe(state);

    await jobs.send({ idLow: 1 });
    await letDie(jobs);
    expect(await jobs.ask(op, { group: 'g', offsets: [1] })).toEqual({ errors: [0] });
    expect([(await jobs.stateOf(0))?.state, jobs.state.retries.countDead('g')]).toEqual([state, 0]);
  });
});

describe('removal', () => {
  test('takes waiting jobs and retries from one group, and refuses running ones', async () => {
    const jobs = new Jobs(7);
    const popped = await jobs.pop({ maxMessages: 3 });
    await jobs.ack(popped, 1);
    await jobs.fail(popped, 2);
    const answers = await Promise.all([0, 1, 2, 3, 4, 6, 7].map((low) => jobs.remove(low)));
    expect(answers).toEqual(['JOB_RUNNING', false, true, true, true, true, false]);
    expect([await jobs.remove(2), await jobs.remove(5, 'typo')]).toEqual([true, 'GROUP_MODE_CONFLICT']);
    jobs.expectSameElsewhere();
    await jobs.ack(popped, 0);
    jobs.broker.replica.passTime(60_000);
    const rest = await jobs.pop({ maxMessages: 2 });
    expect(offsetsOf(rest)).toEqual([5]);
    await jobs.ack(rest, 5);
    expect([jobs.state.pop.queue('g', 1, 0)?.doneOffset(), (await jobs.stateOf(6))?.state]).toEqual([7, 'removed']);
    expect(offsetsOf(await jobs.pop({ group: 'other' }))).toHaveLength(7);
    await jobs.ask(Op.groupDelete, { group: 'g', deadLetters: true });
    expect(offsetsOf(await jobs.pop())).toHaveLength(7);
  });

  test('of a delayed job does not look at the offsets of groups that read other topics', async () => {
    const jobs = new Jobs(1, { deferral: { flag: BatchFlag.delayMs, delay: 10 } });
    jobs.place('g', 0);
    const other = new GroupState('other');
    jobs.state.groups.restore(other);
    const look = vi.spyOn(other.offsets, 'size', 'get');

    expect(await jobs.remove(0)).toBe(true);
    expect(look).not.toHaveBeenCalled();
  });

  test.each(['delayMs', 'delayLevel'] as const)('of a job with %s is still known after its time', async (kind) => {
    const jobs = new Jobs(2, { deferral: { flag: BatchFlag[kind], delay: 10 } });
    jobs.place('g', 0);
    expect(await jobs.remove(0)).toBe(true);
    await jobs.check(1);
    expect(jobs.state.timers.cancelled.messages).toBe(0);
    expect([(await jobs.stateOf(0))?.state, (await jobs.stateOf(1))?.state]).toEqual(['removed', 'waiting']);
    expect(await jobs.remove(0)).toBe(true);
  });

  test.each(['delayMs', 'delayLevel'] as const)(
    'is not claimed for a job with %s that has left its queue, but not the log',
    async (kind) => {
      const jobs = new Jobs(0);
      jobs.fill(2);
      const position = jobs.state.segments.bases.at(-1) as number;
      await jobs.send({ count: 2, deferral: { flag: BatchFlag[kind], delay: 10 } });
      jobs.place('g', 0);
      await jobs.remove(0);
      await jobs.check(1);
      await jobs.ack(await jobs.pop(), 0);
      jobs.fill(2);
      jobs.run({
        type: 'cutCarried',
        position,
        expired: jobs.state.segments.bases.at(-1) as number,
        asOf: jobs.state.appliedIndex,
      });
      expect([(await jobs.stateOf(0))?.state, (await jobs.stateOf(1))?.state]).toEqual(['removed', undefined]);
      expect(await jobs.remove(1)).toBe(false);
    },
  );

  test('takes a job out of the lag, before and after the group passes it', async () => {
    const jobs = new Jobs(5);
    const lags = async (): Promise<unknown[]> => [
      (await jobs.ask(Op.groupLag, { group: 'g', topic: 'jobs' })).queues[0]?.lag,
      (await jobs.ask(Op.groupList, {})).groups[0]?.lag,
      (await consumerLags(jobs.state, countingScheduler(jobs.broker.clock), 0))[0]?.messages,
    ];
    const popped = await jobs.pop({ maxMessages: 1 });
    for (const low of [2, 4]) await jobs.remove(low);
    expect(await lags()).toEqual([3, 3, 3]);
    await jobs.ack(popped, 0);
    expect(await lags()).toEqual([2, 2, 2]);
    await jobs.pop({ maxMessages: 3 });
    expect(await lags()).toEqual([2, 2, 2]);
  });

  test('of many jobs in a row costs the next pop one entry, however few it asks for', async () => {
    const jobs = new Jobs(60);
    await jobs.ack(await jobs.pop({ maxMessages: 1 }), 0);
    for (let offset = 1; offset < 50; offset++)
      jobs.run({ type: 'popRemove', group: 'g', topicId: 1, queueId: 0, offset });
    // The id of a checkpoint is the index of its entry.
    const before = await jobs.pop({ group: 'other' });
    const popped = await Promise.all([jobs.pop({ maxMessages: 1 }), jobs.pop({ maxMessages: 1, waitMs: 5_000 })]);
    expect(popped.map(offsetsOf)).toEqual([[50], [51]]);
    expect(popped.map(({ checkpoint }) => checkpoint - before.checkpoint)).toEqual([2, 3]);
  });

  test('loses against a pop that is applied first', async () => {
    const jobs = new Jobs(2);
    await jobs.pop({ maxMessages: 1 });
    jobs.run({ type: 'popRemove', group: 'g', topicId: 1, queueId: 0, offset: 0 });
    expect((await jobs.stateOf(0))?.state).toBe('inProgress');
  });

  test('lets the next job of an ordering key go to a waiting pop', async () => {
    const jobs = new Jobs(4, { properties: Array(4).fill([[Property.shardingKey, 'k']]) });
    const byKey = { ordered: true, maxMessages: 1, byKey: { maxMessages: 8 } };
    jobs.run({ type: 'popRemove', group: 'g', topicId: 1, queueId: 0, offset: 2 });
    await jobs.fail(await jobs.pop(byKey), 0);
    expect(await jobs.remove(1)).toBe(true);
    const [popped] = await Promise.all([jobs.pop({ ...byKey, waitMs: 5_000 }), jobs.remove(0)]);
    expect([offsetsOf(popped), jobs.state.pop.waitingCount]).toEqual([[3], 0]);
  });

  test('is refused at maxRemovedRuns, until the group has passed removed jobs', async () => {
    const before = { ...StateLimits };
    Object.assign(StateLimits, { maxRemovedRuns: 2 });
    onTestFinished(() => void Object.assign(StateLimits, before));
    const jobs = new Jobs(6);
    await jobs.pop({ maxMessages: 1 });
    expect([await jobs.remove(1), await jobs.remove(3), await jobs.remove(4)]).toEqual([true, true, 'TOO_MANY']);
    await jobs.pop({ maxMessages: 1 });
    expect([await jobs.remove(4), offsetsOf(await jobs.pop())]).toEqual([true, [5]]);
  });
});

describe('a key that is unique until finished', () => {
  const unique = (idLow: number, more: BatchOptions = {}): BatchOptions => ({ idLow, properties: [UNIQUE], ...more });

  test('is taken while its job waits, runs or is retried; then one send gets it, and later sends keep their order', async () => {
    const jobs = new Jobs(0);
    expect([await jobs.send(unique(0)), await jobs.send(unique(1))]).toEqual([[0], [null]]);
    const popped = await jobs.pop();
    expect(await jobs.send(unique(2))).toEqual([null]);
    await jobs.fail(popped, 0);
    expect(await jobs.send(unique(3))).toEqual([null]);
    jobs.broker.replica.passTime(60_000);
    await jobs.ack(await jobs.pop(), 0);
    expect(await jobs.send(unique(4, { producerId: 7 }), { idLow: 5, producerId: 7, sequence: 1 }, unique(6))).toEqual([
      1,
      2,
      null,
    ]);
    await jobs.remove(4);
    expect([await jobs.send(unique(7)), jobs.state.dedupKeys.size]).toEqual([[3], 1]);
    jobs.expectSameElsewhere();
  });

  test('is free when its job has expired without a worker', async () => {
    const jobs = new Jobs(0);
    jobs.place('g', 0);
    await jobs.send({
      properties: [[...UNIQUE, [Property.expiresAtMs, String(jobs.broker.replica.logTimeMs() + 1_000)]]],
    });
    expect(await jobs.send(unique(1))).toEqual([null]);
    jobs.broker.replica.passTime(1_000);
    expect([(await jobs.stateOf(0))?.state, await jobs.send(unique(2))]).toEqual(['expired', [1]]);
  });
});
