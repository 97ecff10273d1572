import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { LevelOf } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { withShiftedOffsets } from '../../../../../src/broker/storage/shift/bodies.ts';
import { LOST_OFFSET, MAX_FORKS } from '../../../../../src/broker/storage/shift/state.ts';
import { SHIFT_STEP } from '../../../../../src/protocol/offset-fields.ts';
import { OPERATIONS, Op } from '../../../../../src/protocol/operations.ts';
import { offlineState } from '../../../../../src/reader/offline-state.ts';
import { MISSED_TERMS } from '../../../../../src/routing/records.ts';
import { TimerHarness } from '../../../../tools/support/broker/timer-harness.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { RESPONSES } from '../../../../tools/support/protocol/samples.ts';
import { OldLog } from '../../state/old-log.ts';

class Group extends TimerHarness {
  constructor() {
    super({ T: 2 });
    this.write(20);
  }

  get shift() {
    return this.broker.machine.shift;
  }

  write(count: number): void {
    this.broker.sent(this.session, 'T', 0, makeBatch({ count }));
  }

  /** @returns the shift afterwards */
  elect(terms: number): number {
    const { replica } = this.broker;
    const term = replica.role().term + terms;
    replica.follow(term);
    replica.leadReady(term);
    replica.settle();
    return this.shift.current;
  }

  /** What the offset means as a boundary, and as the name of a message. */
  meanings(offset: number, queueId = 0): number[] {
    return [this.shift.plain(offset, 'boundary', 'T', queueId), this.shift.plain(offset, 'message', 'T', queueId)];
  }
}

describe('the shift', () => {
  test('keeps the meaning of each earlier offset up to its fork', () => {
    const group = new Group();
    const first = group.elect(MISSED_TERMS);
    group.write(10);
    const second = group.elect(MISSED_TERMS);
    group.write(10);

    expect(group.meanings(19)).toEqual([19, 19]);
    for (const lost of [20, 25]) expect(group.meanings(lost)).toEqual([20, LOST_OFFSET]);
    expect(group.meanings(first + 25)).toEqual([25, 25]);
    expect(group.meanings(first + 35)).toEqual([30, LOST_OFFSET]);
    expect(group.meanings(second + 35)).toEqual([35, 35]);
    expect(group.meanings(5, 1)).toEqual([0, LOST_OFFSET]);
  });

  test('stays 0 after elections, and after a recovery below its feature level', () => {
    for (const level of [7, 11]) {
      const log = new OldLog(level);
      log.elect(MISSED_TERMS);
      log.command({ type: 'featureLevelRaise', level: LevelOf.shiftedOffsets });
      log.elect(1);
      expect(log.machine.shift.current).toBe(0);

      log.elect(MISSED_TERMS);
      expect(log.machine.shift.current).toBeGreaterThan(0);
    }
  });

  test('rises with the clock, and beyond all offsets whatever the clock says', () => {
    const shiftAt = (...timesMs: number[]): number => {
      const { shift } = new Group();
      for (const timeMs of timesMs) shift.fork(timeMs);
      return shift.current;
    };
    const timeMs = Date.UTC(2030, 0);

    expect(shiftAt(timeMs + 2_000) - shiftAt(timeMs)).toBe(SHIFT_STEP);
    expect(shiftAt(timeMs, 0)).toBeGreaterThan(shiftAt(timeMs) + SHIFT_STEP);
    expect(shiftAt(Date.UTC(2400, 0)) + LOST_OFFSET).toBeLessThan(Number.MAX_SAFE_INTEGER);
  });

  test('forgets forks without making their readers skip, and survives a snapshot', () => {
    const group = new Group();
    const shifts = Array.from({ length: MAX_FORKS + 2 }, () => {
      const shift = group.elect(MISSED_TERMS);
      group.write(10);
      return shift;
    });
    const [forgotten = 0] = shifts;
    const restored = offlineState('a');
    restored.restore(group.broker.machine.snapshot());

    expect(restored.shift.all()).toEqual(shifts.slice(2));
    expect(
      [7, 25, forgotten + 7, forgotten + 25].map((offset) => restored.shift.plain(offset, 'boundary', 'T', 0)),
    ).toEqual([7, 20, 7, 20]);
  });

  test('rises once for a take-back that is proposed twice', () => {
    const group = new Group();
    group.command({ type: 'superseded', handover: 1 });
    for (let i = 0; i < 2; i++) group.command({ type: 'takenBack', generation: 2, keepsOffsets: false });

    expect(group.shift.all()).toHaveLength(1);
  });
});

describe('the schemas', () => {
  test('have no offset as a plain number', () => {
    const files = globSync(join(import.meta.dirname, '../../../../../src/protocol/operations/*.ts'));
    const plain = files.flatMap((file) =>
      (readFileSync(file, 'utf8').match(/\w*offsets?: (\w+\()*(u53|u32)\w*(?![\w(])/gi) ?? []).map(
        (field) => `${basename(file)} ${field}`,
      ),
    );

    // That one is a count.
    expect(plain).toEqual(['backlogs.ts offsets: u53']);
  });

  test('leave error numbers, missing offsets and the original body as they are', () => {
    const body = { results: [0, 5, 42, -1] };

    expect(withShiftedOffsets(OPERATIONS.transactionOutcomes.response, body, 100)).toEqual({
      results: [0, 105, 42, -1],
    });
    expect(withShiftedOffsets(OPERATIONS.offsetFetch.response, { offsets: [0, -1] }, 100)).toEqual({
      offsets: [100, -1],
    });
    expect(body.results[1]).toBe(5);
  });

  test('copy nothing without a shift', () => {
    expect(withShiftedOffsets(OPERATIONS.pull.response, RESPONSES[Op.pull], 0)).toBe(RESPONSES[Op.pull]);
  });
});
