import { describe, expect, test, vi } from 'vitest';
import type { QueueState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import type { PopReceipt } from '../../../../../../src/broker/jobs/pop/state/commands.ts';
import { RetainedQueue } from '../../../../../../src/broker/storage/retention/extended/state/retained-queue.ts';
import type { RunReader } from '../../../../../../src/broker/storage/retention/extended/state/runs.ts';
import { Slicer } from '../../../../../../src/broker/streams/pull/slices.ts';
import { ReceivedBatch } from '../../../../../../src/client/messages/message.ts';
import { UnitBatch } from '../../../../../../src/log/indexes/consume-queue-types.ts';
import type { PullResponse } from '../../../../../../src/protocol/operations/pull.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { Property, type PropertyList } from '../../../../../../src/protocol/properties.ts';
import { BatchFlag } from '../../../../../../src/protocol/record-batch.ts';
import { Prng } from '../../../../../sim/prng.ts';
import { seedsFrom, seedsOr } from '../../../../../tools/seeds/chosen.ts';
import { idOf } from '../../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { DAY, SEGMENT, SmallDisks } from '../backlog/small-disks.ts';

const BODY_BYTES = 600;
/** Of a message that is copied alone, with its properties. */
const COPY_BYTES = BODY_BYTES + 300;
const LETTERS = '%DLQ%g';
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);

/** The number of a job is the low half of its id. */
class Jobs extends SmallDisks {
  readonly queue = this.state.topics.queue(1, 0) as QueueState;
  sent = 0;

  constructor() {
    super({ segments: 200 });
  }

  add(count: number): void {
    this.broker.sent(this.session, 'jobs', 0, makeBatch({ idLow: this.sent, count, bodyBytes: BODY_BYTES }));
    this.sent += count;
  }

  /** Each job has its number as a key that lasts until it has finished. */
  addDelayed(count: number, deferral: { flag: number; delay: number }): void {
    const properties = range(this.sent, this.sent + count).map(
      (job): PropertyList => [
        [Property.dedupKey, `${job}`],
        [Property.dedupGroup, 'g'],
        [Property.dedupUntil, 'finished'],
      ],
    );
    const batch = makeBatch({ idLow: this.sent, properties, bodyBytes: BODY_BYTES, deferral });
    const parts = [{ topic: 'jobs', queueId: 0, sizeBytes: batch.length }];
    this.broker.request(this.session, Op.sendJobs, { oneWay: false, replication: 0, parts }, batch);
    this.broker.replica.settle();
    this.sent += count;
  }

  /** Takes all new jobs. @returns the offsets that it has finished */
  finish(isFinished: (offset: number) => boolean): number[] {
    this.broker.replica.settle();
    const from = this.state.pop.cursor('g', 1, 0, 0);
    const count = this.queue.nextOffset - from;
    if (count > 0) this.run({ type: 'popTake', group: 'g', topicId: 1, queueId: 0, from, count, invisibleMs: 1_000 });
    const receipts = [...(this.state.pop.queue('g', 1, 0)?.checkpoints.values() ?? [])].flatMap((checkpoint) =>
      checkpoint.offsetsLeft().flatMap((at): PopReceipt[] => (isFinished(at) ? [['g', 1, 0, checkpoint.id, at]] : [])),
    );
    this.run({ type: 'popAck', receipts });
    return receipts.map(([, , , , offset]) => offset);
  }

  async trim(): Promise<void> {
    const { endPosition } = this.state;
    this.fill(2);
    await this.check(4);
    // Many copies take more turns than one check has.
    for (let more = 0; more < 20 && this.state.startPosition() < endPosition; more++) await this.check();
    expect(this.state.startPosition()).toBeGreaterThanOrEqual(endPosition);
  }

  /** The numbers of the jobs that a reader gets. Each must have its own body. */
  async pullAll(topic = 'jobs'): Promise<number[]> {
    const queue = this.state.topics.named(topic)?.queues[0] as QueueState;
    const jobs: number[] = [];
    for (let offset = queue.minOffset; offset < queue.nextOffset;) {
      const id = this.broker.pull(this.session, { topic, queueId: 0, offset, maxMessages: 4_096, series: true });
      await this.settle();
      const { batches, nextOffset } = this.session.answers.get(id) as PullResponse;
      let raw = this.session.raws.get(id) as Uint8Array;
      for (const { baseOffset, sizeBytes, reference } of batches) {
        const batch = new ReceivedBatch(
          raw.subarray(0, sizeBytes),
          { topic, brokerName: 'a', queueId: 0 },
          baseOffset,
          0,
          reference,
        );
        raw = raw.subarray(sizeBytes);
        for (const { msgId, body } of range(Math.max(offset, baseOffset), batch.endOffset).map((at) => batch.at(at))) {
          jobs.push(Number.parseInt(msgId.slice(16), 16));
          expect([body.length, body[0]]).toEqual([BODY_BYTES, (jobs.at(-1) as number) % 256]);
        }
      }
      offset = nextOffset;
    }
    return jobs;
  }
}

describe('unfinished jobs', () => {
  test.each(seedsOr(seedsFrom(1, 8)))(
    'seed %i: keep only themselves, while their neighbours finish before and during trims',
    async (seed) => {
      const prng = new Prng(seed);
      const jobs = new Jobs();
      const finished = new Set<number>();
      const finish = (share: number): void => {
        for (const offset of jobs.finish(() => prng.chance(share))) finished.add(offset);
      };
      for (let round = 0; round < 8; round++) {
        for (let batches = prng.between(1, 3); batches > 0; batches--) jobs.add(prng.between(1, 24));
        finish(prng.pick([0, 0.2, 0.7]));
        jobs.fill(3);
        jobs.beginCheck(4);
        let turnsLeft = prng.between(0, 10);
        await jobs.settle(() => void (turnsLeft-- === 0 && finish(0.3)));

        const retained = range(jobs.queue.minOffset, jobs.sent).filter((offset) => !jobs.queue.gaps.has(offset));
        expect(await jobs.pullAll()).toEqual(retained);
        expect(range(0, jobs.sent).filter((offset) => !finished.has(offset) && !retained.includes(offset))).toEqual([]);
      }

      await jobs.trim();
      const unfinished = range(0, jobs.sent).filter((offset) => !finished.has(offset));
      expect([await jobs.pullAll(), jobs.drops]).toEqual([unfinished, []]);
      expect(jobs.state.retained.bytes).toBeLessThanOrEqual(unfinished.length * COPY_BYTES);
      for (const job of unfinished.slice(0, 5))
        expect(await jobs.ask(Op.messageGet, { id: idOf(job), topic: '', queueId: 0, offset: 0 })).toSatisfy(
          ({ baseOffset, messageIndex }) => baseOffset + messageIndex === job,
        );
      jobs.expectSameElsewhere();
    },
  );

  test('keep only themselves if all finished jobs come before them', async () => {
    const jobs = new Jobs();
    jobs.add(50);
    jobs.finish((offset) => offset < 49);
    await jobs.trim();
    expect([await jobs.pullAll(), jobs.state.retained.bytes < COPY_BYTES]).toEqual([[49], true]);
  });

  test('are sliced beside an extended retention, too', async () => {
    const jobs = new Jobs();
    jobs.run({ type: 'retentionSet', name: 'jobs', retentionMs: DAY, maxBytes: SEGMENT });
    jobs.add(50);
    jobs.finish((offset) => offset !== 20 && offset !== 22);
    await jobs.trim();
    const { size, bytes } = jobs.state.retained;
    expect([await jobs.pullAll(), size, bytes < 3 * COPY_BYTES]).toEqual([[20, 22], 2, true]);
  });

  test('that need more references than one entry has are all copied', async () => {
    const jobs = new Jobs();
    for (let batches = 0; batches < 120; batches++) jobs.add(30);
    for (let from = 0; from < jobs.sent; from += 900)
      jobs.run({ type: 'popTake', group: 'g', topicId: 1, queueId: 0, from, count: 900, invisibleMs: 1_000 });
    jobs.finish((offset) => offset % 3 > 0);
    jobs.fill(10);
    const handling = vi.spyOn(jobs.state.retained, 'handle');
    await jobs.trim();
    expect(Math.max(...handling.mock.calls.map(([, , placed]) => placed.references.length))).toBe(1_020);
    expect(await jobs.pullAll()).toEqual(range(0, 1_200).map((at) => 3 * at));
    expect(jobs.state.retained.bytes).toBeLessThan(1_200 * COPY_BYTES);
  });

  test('are read once while a run is partly replaced by slices', async () => {
    const unit = (baseOffset: number, count: number) => ({
      ...{ baseOffset, count, referencePosition: 0, position: 0, sizeBytes: 1, tagBloom: 0, logTimeMs: 0 },
    });
    const batches = [unit(0, 10), unit(10, 10), unit(20, 10)];
    const retained = new RetainedQueue({ known: () => batches, read: async () => batches } as unknown as RunReader);
    const read = (): number[] => {
      const units = new UnitBatch(10);
      return [...units.baseOffset.subarray(0, retained.readUnits(0, 30, 10, units) as number)];
    };
    retained.put([{ ...unit(0, 30), run: { position: 0, sizeBytes: 1 } }]);
    retained.put([unit(3, 1)]);
    expect(read()).toEqual([3, 10, 20]);
    retained.put([unit(12, 1), unit(15, 1)]);
    expect(read()).toEqual([3, 12, 15, 20]);
    // Exports and lookups go this way.
    const listed = await Promise.all(retained.units.map((each) => retained.batchesOf(each)));
    expect(listed.flat().map(({ baseOffset }) => baseOffset)).toEqual([3, 12, 15, 20]);
  });
});

describe('dead letters', () => {
  /** The first job of each batch dies. The batches fill two segments. */
  async function withLetters(jobs: Jobs): Promise<number[]> {
    for (let batches = 0; batches < 10; batches++) jobs.add(20);
    jobs.finish((offset) => offset % 20 > 0);
    for (let pops = 0; pops < 40 && (jobs.state.topics.named(LETTERS)?.queues[0]?.nextOffset ?? 0) < 10; pops++) {
      jobs.broker.replica.passTime(20_000);
      await jobs.pop({ maxAttempts: 1 });
    }
    const letters = range(0, 10).map((at) => 20 * at);
    expect(await jobs.pullAll(LETTERS)).toEqual(letters);
    return letters;
  }

  test('keep only themselves', async () => {
    const jobs = new Jobs();
    const letters = await withLetters(jobs);
    await jobs.trim();
    expect([await jobs.pullAll(LETTERS), jobs.state.retained.bytes < 10 * COPY_BYTES]).toEqual([letters, true]);
    jobs.expectSameElsewhere();
  });

  test('that were copied with their batches do not pin the log, and shrink', async () => {
    const jobs = new Jobs();
    const letters = await withLetters(jobs);
    const slicing = vi.spyOn(Slicer.prototype, 'only').mockReturnValue(null);
    await jobs.trim().finally(() => slicing.mockRestore());
    expect(jobs.state.retained.bytes).toBeGreaterThan(SEGMENT);

    jobs.fill(1);
    await jobs.check(4);
    expect([await jobs.pullAll(LETTERS), jobs.state.retained.bytes < 10 * COPY_BYTES]).toEqual([letters, true]);
  });

  test('count towards an extended retention with their own size', async () => {
    const jobs = new Jobs();
    const letters = await withLetters(jobs);
    jobs.run({ type: 'retentionSet', name: LETTERS, retentionMs: 90 * DAY, maxBytes: 10 * COPY_BYTES });
    await jobs.check(40);
    await jobs.trim();
    expect(await jobs.pullAll(LETTERS)).toEqual(letters);
  });
});

describe.each([
  { what: 'are due in 100 days', days: 100, otherSegments: 0 },
  { what: 'are on short disks', days: 30, otherSegments: 172 },
  { what: 'are due in 30 days', days: 30, otherSegments: 0 },
])('delayed jobs that $what', ({ days, otherSegments }) => {
  test.each(seedsOr(seedsFrom(1, 8)))(
    'seed %i: cancelled ones are deleted, and the others run once, with their keys',
    async (seed) => {
      const prng = new Prng(seed);
      const jobs = new Jobs();
      jobs.foreign.fill(otherSegments);
      const cancellations = new Map<number, number>();
      const cancelSome = (share: number): void => {
        for (const job of range(0, jobs.sent).filter((each) => !cancellations.has(each) && prng.chance(share)))
          cancellations.set(job, jobs.broker.request(jobs.session, Op.delayCancel, { id: idOf(job), topic: 'jobs' }));
      };
      const byTime = { flag: BatchFlag.delayMs, delay: days * DAY };
      const deferral = days === 30 ? prng.pick([byTime, { flag: BatchFlag.delayLevel, delay: 1 }]) : byTime;
      jobs.run({ type: 'delayLevelsSet', delaysMs: [30 * DAY] });
      jobs.place('g', 0);
      for (let round = 0; round < 4; round++) {
        for (let batches = prng.between(1, 3); batches > 0; batches--) jobs.addDelayed(prng.between(1, 12), deferral);
        cancelSome(prng.pick([0.1, 0.5]));
        await jobs.settle();
        jobs.fill(3);
        jobs.beginCheck(4);
        let turnsLeft = prng.between(0, 6);
        // A recount meets the trim and further cancellations.
        if (prng.chance(0.5)) jobs.state.timers.restartSendTally();
        jobs.broker.request(jobs.session, Op.delayCount, { topic: 'jobs' });
        await jobs.settle(() => void (turnsLeft-- === 0 && cancelSome(0.2)));
        expect(await jobs.ask(Op.delayCount, { topic: 'jobs' })).toEqual({
          messages: jobs.sent - cancellations.size,
          isComplete: true,
        });
      }
      await jobs.trim();
      expect([...cancellations.values()].map((request) => jobs.session.answers.get(request))).toEqual(
        [...cancellations].map(() => ({})),
      );
      expect(jobs.state.timers.cancelled.messages).toBe(0);
      const copiedBefore = jobs.broker.broker.gauges.relocatedBytes;
      await jobs.trim();
      const copiedBytes = jobs.broker.broker.gauges.relocatedBytes - copiedBefore;
      expect(copiedBytes).toBeGreaterThan(0);
      expect(copiedBytes).toBeLessThan((jobs.sent - cancellations.size) * COPY_BYTES);

      await jobs.check(days + 1);
      const waited = range(0, jobs.sent).filter((job) => !cancellations.has(job));
      expect(await jobs.pullAll()).toEqual(waited);
      jobs.finish((offset) => offset % 2 === 0);
      const holders = range(0, jobs.sent).filter((job) =>
        jobs.state.jobKeys.find(1, Buffer.from(`${job}`), 'g', jobs.state.logTimeMs),
      );
      expect([holders, jobs.state.timers.referenceCounts.pack()]).toEqual([
        waited.filter((_, offset) => offset % 2 === 1),
        [],
      ]);
      jobs.expectSameElsewhere();
    },
  );
});
