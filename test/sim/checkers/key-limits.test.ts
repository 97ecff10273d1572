import { describe, expect, test } from 'vitest';
import { Checkpoint, Phase, type PhaseNumber } from '../../../src/broker/jobs/pop/state/checkpoints.ts';
import type { KeyLimit } from '../../../src/protocol/operations/group-controls.ts';
import type { AppliedEntry } from '../../../src/replica/types.ts';
import type { Job, Step } from './fair-log.ts';
import { KeyLimitsChecker } from './key-limits.ts';

const INVISIBLE_MS = 2_000;

/** The log of one key, whose limit is set at time 0. */
class Log {
  readonly #checker = new KeyLimitsChecker();
  readonly #jobs = new Map<number, Job & { readonly checkpoint: Checkpoint }>();
  readonly #receipts = new Map<number, number>();
  readonly #limit: KeyLimit;
  #index = 0;
  #nowMs = 0;

  constructor(limit: Partial<KeyLimit>) {
    this.#limit = { concurrency: 0, messages: 0, perMs: 1_000, ...limit };
    this.#judge({});
  }

  at(nowMs: number): this {
    this.#nowMs = nowMs;
    return this;
  }

  deliver(offset: number, { expiresFromMs = Number.POSITIVE_INFINITY, isByKey = true } = {}): this {
    this.#jobs.delete(offset);
    this.#receipts.set(offset, this.#index);
    return this.#judge({ isByKey, delivered: [{ ...this.#put(offset, Phase.held), expiresFromMs }] });
  }

  begin(offset: number): this {
    this.#checker.began({ queueId: 0, offset, checkpoint: this.#receipts.get(offset) as number });
    return this;
  }

  giveBack(offset: number): this {
    return this.#judge({ returned: [this.#put(offset, Phase.returned)] });
  }

  change(offset: number, phase: PhaseNumber): this {
    this.#put(offset, phase);
    return this.#judge({});
  }

  #put(offset: number, phase: PhaseNumber): Job {
    const sinceMs = this.#jobs.get(offset)?.checkpoint.delivery.sinceMs ?? this.#nowMs;
    const checkpoint = new Checkpoint(this.#index, offset, 1, this.#nowMs + INVISIBLE_MS, 0, {
      phase,
      sinceMs,
      deaths: 0,
    });
    const job = { queueId: 0, offset, key: 'a', expiresFromMs: Number.POSITIVE_INFINITY, checkpoint };
    this.#jobs.set(offset, job);
    return job;
  }

  #judge(step: Partial<Step>): this {
    const entry = { index: this.#index++, logTimeMs: this.#nowMs } as AppliedEntry;
    const plain = { isReset: false, isTrimmed: false, isRetry: false, isByKey: false, delivered: [], returned: [] };
    this.#checker.judge({ entry, limit: this.#limit, jobs: [...this.#jobs.values()], ...plain, ...step });
    return this;
  }
}

describe('rate', () => {
  test.each<[string, (log: Log) => Log]>([
    ['a whole interval', (log) => log.deliver(0).at(1_000)],
    ['the return of an unstarted job', (log) => log.deliver(0).giveBack(0)],
    [
      'the unstarted return of a job that ran earlier',
      (log) => log.deliver(0).begin(0).giveBack(0).at(1_000).deliver(0).giveBack(0),
    ],
    ['an expired job', (log) => log.deliver(0, { expiresFromMs: 0 })],
    ['a job that was chosen before the limit', (log) => log.deliver(0, { isByKey: false })],
  ])('allows one job after %s', (_, happen) => {
    const log = happen(new Log({ messages: 1 })).deliver(1);
    expect(() => log.deliver(2)).toThrow('over key rate');
  });

  test.each<[string, (log: Log) => Log]>([
    ['almost an interval', (log) => log.deliver(0).at(999)],
    ['a job that its handler gave back', (log) => log.deliver(0).begin(0).giveBack(0)],
    ['a job that has time left', (log) => log.deliver(0, { expiresFromMs: 1 })],
    ['an expired job that ran', (log) => log.deliver(0, { expiresFromMs: 0 }).begin(0)],
    ['the return of an expired retry', (log) => log.deliver(0).at(10).deliver(0, { expiresFromMs: 5 }).giveBack(0)],
    ['a late delivery that ignores keys', (log) => log.at(1_000).deliver(0, { isByKey: false })],
  ])('allows no job after %s', (_, happen) => {
    const log = happen(new Log({ messages: 1 }));
    expect(() => log.deliver(1)).toThrow('over key rate');
  });

  test('counts a job that begins after its refund was used', () => {
    const log = new Log({ messages: 1 }).deliver(0).giveBack(0).deliver(1).at(5_000).deliver(2);
    expect(() => log.begin(0)).toThrow('over key rate');
  });

  test('allows one burst, however long the key was idle', () => {
    const log = new Log({ messages: 20 }).deliver(0).at(5_000).deliver(1).deliver(2).at(5_050).deliver(3);
    expect(() => log.at(5_099).deliver(4)).toThrow('4 jobs in 99 ms');
  });
});

test('a job takes a place until its reservation ends', () => {
  const log = new Log({ concurrency: 1 }).deliver(0).at(2_000).deliver(1);
  expect(() => log.at(3_999).deliver(2)).toThrow('over key concurrency');
});

test('a renewed job takes a place once the leader must know of the renewal', () => {
  const log = new Log({ concurrency: 1 }).deliver(0).at(1_999).change(0, Phase.held).at(2_000).deliver(1).giveBack(1);
  expect(() => log.deliver(2)).toThrow('over key concurrency');
});

test.each([
  ['the other places', 2, 0],
  ['all places, if its reservation was over', 1, INVISIBLE_MS],
])('a back-off may be followed by the jobs of %s', (_, concurrency, atMs) => {
  const log = new Log({ concurrency }).deliver(0).at(atMs).change(0, Phase.resting).deliver(1).giveBack(1);
  expect(() => log.deliver(2)).toThrow('key not resting');
});
