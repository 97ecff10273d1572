import * as fc from 'fast-check';
import { afterEach, expect, test, vi } from 'vitest';
import { SortedRows } from '../../../../src/base/sorted-rows.ts';
import { atOnce } from '../../../../src/base/task.ts';
import type { QueueState } from '../../../../src/broker/admin/topics/state/topics.ts';
import { type Command, encodeCommand } from '../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import { type AppliedEntry, EntryType } from '../../../../src/replica/types.ts';
import { MemoryIds, MemoryQueues } from '../../../tools/support/fake-stores.ts';
import { yieldEvery } from '../../../tools/support/pacing.ts';
import { ReleasedStateMachine } from '../../../tools/support/released-state-machine.ts';
import { FIRST_RELEASE } from '../../upgrade/builds.ts';

const SEGMENT = 4_096;
const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
const options = () => ({ brokerName: 'a', queues: new MemoryQueues(), ids: new MemoryIds(), budget: yieldEvery(250) });

/**
 * Today's state machine, and as its model that of the first release, whose tables are plain Maps. Each entry begins a
 * segment.
 */
class Pair {
  today = new BrokerStateMachine(options());
  model: BrokerStateMachine = new ReleasedStateMachine(options());

  constructor() {
    this.apply({ type: 'featureLevelRaise', level: FIRST_RELEASE.level });
  }

  get both(): BrokerStateMachine[] {
    return [this.today, this.model];
  }

  /** Position of the last entry. */
  get head(): number {
    return SEGMENT * this.today.appliedIndex;
  }

  /** @returns the entry, which today's machine has prepared if that is wanted */
  next(command: Command, isPrepared: boolean): AppliedEntry {
    const index = this.today.appliedIndex + 1;
    const place = { index, term: 1, position: SEGMENT * index, logTimeMs: 2 ** 41 + index, topicId: 0, queueId: 0 };
    const entry = { ...place, type: EntryType.command, body: encodeCommand(command) };
    for (const machine of this.both) machine.onSegmentStart(entry.position);
    if (isPrepared)
      for (let steps = this.today.prepare(entry); steps !== null; steps = this.today.prepare(entry)) atOnce(steps);
    return entry;
  }

  apply(command: Command, isPrepared = false): void {
    const entry = this.next(command, isPrepared);
    for (const machine of this.both) machine.apply(entry);
  }

  /** Stands for an entry that is hard to set up. Like any entry, it first ends the copy for a snapshot. */
  change(effect: (machine: BrokerStateMachine) => void): void {
    this.apply({ type: 'offsetCommit', commits: [] });
    for (const machine of this.both) effect(machine);
  }

  /** Each machine is replaced by one that has restored the other's snapshot. */
  exchange(): void {
    const [ofToday, ofModel] = [this.today.snapshot(), this.model.snapshot()];
    this.today = new BrokerStateMachine(options());
    this.model = new ReleasedStateMachine(options());
    this.today.restore(ofModel);
    this.model.restore(ofToday);
  }

  /**
   * Compares the digests and what `read` finds.
   * @returns a check of the snapshots of this moment, to be made after later entries
   */
  compare(read: (machine: BrokerStateMachine) => unknown): () => void {
    expect(this.today.digest()).toBe(this.model.digest());
    expect(JSON.stringify(read(this.today))).toBe(JSON.stringify(read(this.model)));
    const [steps, expected] = [this.today.snapshotInSteps(), this.model.snapshot()];
    return () => expect(Buffer.compare(atOnce(steps), expected)).toBe(0);
  }
}

const stepsOf = <Kind extends string>(...kinds: Kind[]) =>
  fc.array(
    fc.record({
      kind: fc.constantFrom(...kinds),
      first: fc.nat({ max: 5_000 }),
      stride: fc.constantFrom(1, 7, 7_919),
      count: fc.constantFrom(1, 20, 700),
      flag: fc.boolean(),
    }),
    { minLength: 15, maxLength: 30 },
  );

afterEach(() => vi.restoreAllMocks());

test('relocated batches: copies, moves, trims and restores give the lookups, digest and bytes of plain Maps', async () => {
  let dropped = 0;
  await fc.assert(
    fc.property(stepsOf('carry', 'carry', 'carry', 'move', 'cut', 'exchange'), (steps) => {
      const pair = new Pair();
      const positions = new Set<number>();
      const checks = steps.map(({ kind, first, stride, count, flag }) => {
        const { head } = pair;
        const some = times(count, (i) => (first + i * stride) % head);
        const before = pair.model.relocated.size;
        if (kind === 'carry') {
          // A leader never gives two names one place, and never names a place that is trimmed. Replicas must agree even
          // then.
          const from = flag ? head : head - SEGMENT;
          const places = times(count, (i) => from + ((first + i * 7) % SEGMENT));
          pair.apply({
            type: 'carry',
            batches: some.flatMap((name, i) => [name, places[i] as number, 2 ** 40 + first + i]),
          });
          for (const position of [...some, ...places]) positions.add(position);
        } else if (kind === 'move') {
          pair.change(({ relocated }) => {
            for (const position of some) relocated.moved(position);
          });
          for (const position of some) positions.add(position);
        } else if (kind === 'cut') {
          const position = head - SEGMENT * (first % 4);
          pair.apply({ type: 'cutCarried', position, expired: position, asOf: pair.today.appliedIndex }, flag);
          dropped += before - pair.model.relocated.size;
        } else pair.exchange();
        return pair.compare(({ relocated }) => [
          // The model has the earlier name.
          'capacity' in relocated ? relocated.capacity : relocated.freeBatchRows,
          Array.from(positions, (at) => [
            relocated.placeOf(at),
            relocated.nameAt(at),
            relocated.baseOf(at),
            relocated.isMoved(at),
          ]),
        ]);
      });
      for (const check of checks) check();
    }),
    { numRuns: 25, endOnFailure: true },
  );
  expect(dropped).toBeGreaterThan(5_000);
});

test('replay marks: replays, retention and restores give the lists, digest and bytes of plain Maps', async () => {
  const LETTERS = 3_000;
  let mostMarks = 0;
  await fc.assert(
    fc.property(stepsOf('mark', 'mark', 'mark', 'mark', 'expire', 'exchange'), (steps) => {
      const pair = new Pair();
      const lettersOf = ({ topics }: BrokerStateMachine, group: string) =>
        topics.named(`%DLQ%${group}`)?.queues[0] as QueueState;
      pair.apply({ type: 'topicCreate', name: 't', queues: 1, perm: 6, messageType: 'normal', replication: 2 });
      for (const group of ['h', 'g']) {
        pair.apply({ type: 'groupResetOffset', group, topicId: 1, queueId: 0, offset: 0 });
        pair.apply({ type: 'retryTopicMake', group, dead: true });
        for (const machine of pair.both) lettersOf(machine, group).nextOffset = LETTERS;
      }
      const checks = steps.map(({ kind, first, stride, count, flag }) => {
        const group = flag ? 'g' : 'h';
        const offsets = times(count, (i) => (first + i * stride) % (LETTERS + 10));
        if (kind === 'mark') pair.apply({ type: 'deadLetterMark', group, offsets });
        else if (kind === 'exchange') pair.exchange();
        else {
          pair.change((machine) => {
            const letters = lettersOf(machine, group);
            letters.logMinOffset = Math.min(LETTERS, letters.minOffset + count);
          });
        }
        mostMarks = Math.max(mostMarks, pair.model.retries.marks(group, 0, LETTERS).length);
        return pair.compare(({ retries }) => [
          retries.marks(group, 0, LETTERS),
          retries.marks(group, first >> 1, (first >> 1) + count),
        ]);
      });
      for (const check of checks) check();
    }),
    { numRuns: 25, endOnFailure: true },
  );
  expect(mostMarks).toBeGreaterThan(1_500);
});

test('a prepared trim takes no step for each batch or timer that it drops or leaves', () => {
  const pair = new Pair();
  for (let round = 0; round < 2; round++) {
    pair.apply({ type: 'carry', batches: times(2_000, (i) => [2 * i + round, pair.head + i, 5]).flat() });
  }
  for (let position = 0; position < 2_000; position++) pair.today.relocated.moved(position);
  const position = pair.head - SEGMENT;
  const entry = pair.next({ type: 'cutCarried', position, expired: position, asOf: pair.today.appliedIndex }, true);
  const spies = (['get', 'set', 'delete', 'between'] as const).map((name) => vi.spyOn(SortedRows.prototype, name));
  pair.today.apply(entry);
  expect(spies.map(({ mock }) => mock.calls.length)).toEqual([0, 0, 0, 0]);
  expect(pair.today.relocated.size).toBe(2_000);
});
