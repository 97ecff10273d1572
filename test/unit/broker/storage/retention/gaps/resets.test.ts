import { expect, test } from 'vitest';
import type { QueueState } from '../../../../../../src/broker/admin/topics/state/topics.ts';
import type { PopReceipt } from '../../../../../../src/broker/jobs/pop/state/commands.ts';
import type { PullResponse } from '../../../../../../src/protocol/operations/pull.ts';
import { Prng } from '../../../../../sim/prng.ts';
import { seedsFrom, seedsOr } from '../../../../../tools/seeds/chosen.ts';
import { makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { SmallDisks } from '../backlog/small-disks.ts';

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);

test.each(seedsOr(seedsFrom(1, 12)))(
  'seed %i: two groups finish and remove jobs and move back, also during trims, and lose none',
  async (seed) => {
    const prng = new Prng(seed);
    const draw = (below: number): number => prng.u32() % below;
    const disks = new SmallDisks({ segments: 60 });
    const { broker, session, state } = disks;
    const queue = state.topics.queue(1, 0) as QueueState;
    const unfinished = { g: new Set<number>(), h: new Set<number>() };
    const removed = { g: new Set<number>(), h: new Set<number>() };
    /** The first offset of each job's batch. */
    const bases: number[] = [];
    const work = (group: 'g' | 'h', percent: number): void => {
      broker.replica.settle();
      const from = state.pop.cursor(group, 1, 0, 0);
      const count = Math.min(1_024, queue.nextOffset - from);
      if (count > 0) disks.run({ type: 'popTake', group, topicId: 1, queueId: 0, from, count, invisibleMs: 1_000 });
      const receipts = [...(state.pop.queue(group, 1, 0)?.checkpoints.values() ?? [])].flatMap((checkpoint) =>
        checkpoint
          .offsetsLeft()
          .flatMap((at): PopReceipt[] =>
            draw(100) < (at % 11 === 0 ? percent / 8 : percent) ? [[group, 1, 0, checkpoint.id, at]] : [],
          ),
      );
      disks.run({ type: 'popAck', receipts });
      for (const [, , , , offset] of receipts) unfinished[group].delete(offset);
    };
    const removeSome = (group: 'g' | 'h'): void => {
      for (const offset of [...unfinished[group]].filter((at) => at % 5 === 0 && draw(2) === 0)) {
        disks.run({ type: 'popRevoke', group, topicId: 1, queueId: 0, offset });
        unfinished[group].delete(offset);
        removed[group].add(offset);
      }
    };
    const moveBack = (group: 'g' | 'h'): void => {
      broker.replica.settle();
      disks.place(group, queue.minOffset);
      for (const offset of range(queue.minOffset, queue.nextOffset))
        if (!queue.gaps.has(offset) && !removed[group].has(offset)) unfinished[group].add(offset);
    };
    moveBack('g');
    moveBack('h');
    let mostGaps = 0;
    for (let round = 0; round < 20; round++) {
      for (let batches = draw(20); batches > 0; batches--) {
        const base = queue.nextOffset;
        broker.sent(session, 'jobs', 0, makeBatch({ idLow: base, count: 1 + draw(3) }));
        for (const offset of range(base, queue.nextOffset)) {
          bases.push(base);
          for (const set of Object.values(unfinished)) set.add(offset);
        }
      }
      for (const group of ['g', 'h'] as const) removeSome(group);
      if (draw(2) === 0) work('g', 80);
      work('h', 95);
      disks.fill(1 + draw(2));
      disks.beginCheck(1 + draw(3));
      let turnsLeft = draw(10);
      await disks.settle(() => {
        if (turnsLeft-- !== 0) return;
        if (draw(3) === 0) moveBack(draw(2) === 0 ? 'g' : 'h');
        else for (const group of ['g', 'h'] as const) work(group, draw(10) === 0 ? 800 : 50);
      });
      const read = new Set<number>();
      for (let offset = queue.minOffset; offset < queue.nextOffset;) {
        const id = broker.pull(session, { topic: 'jobs', queueId: 0, offset });
        await disks.settle();
        const { batches, nextOffset } = session.answers.get(id) as PullResponse;
        for (const { baseOffset } of batches) read.add(bases[baseOffset] as number);
        expect(nextOffset).toBeGreaterThan(offset);
        offset = nextOffset;
      }
      const isLost = (offset: number): boolean =>
        !read.has(bases[offset] as number) || queue.gaps.skip(offset) > offset;
      expect([[...unfinished.g, ...unfinished.h].filter(isLost), disks.drops]).toEqual([[], []]);
      mostGaps = Math.max(mostGaps, queue.gaps.length);
    }
    disks.expectSameElsewhere();
    await disks.check(7);
    expect([mostGaps > 0, state.segments.starts.length <= 1]).toEqual([true, true]);
    for (const group of ['g', 'h'] as const) work(group, 800);
    disks.fill(2);
    await disks.check(7);
    expect([state.gaps.size, state.retained.size]).toEqual([0, 0]);
  },
);
