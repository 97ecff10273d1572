import { expect } from 'vitest';
import { MAX_SEND_DELAY_MS } from '../../../src/base/delay-table.ts';
import { bucketOf } from '../../../src/broker/sending/delay/state/timer-wheel.ts';
import { WHOLE_BATCH } from '../../../src/broker/sending/references/state/delivery.ts';
import { BatchFlag } from '../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { Level12Entries } from './state-12.ts';

const TOPIC = 'reminders';
const GROUP = 'reminding';
const RECORD = {
  name: TOPIC,
  incarnation: 82,
  perm: 6,
  messageType: 'normal',
  replication: 2,
  deleted: false,
} as const;

/** Adds entries whose rules level 13 brought. */
export class Level13Entries extends Level12Entries {
  override addAll(): void {
    super.addAll();
    this.command({ type: 'topicPut', ...RECORD, version: 1, places: [['a', 1, -1]] });
    const topicId = this.machine.topics.named(TOPIC)?.id as number;

    this.#sliceFarDelay(topicId);
    this.#sealLeniently(topicId);
    this.#answerAfterPause(topicId);
  }

  /** Of three messages that are due in ten years, the second is cancelled, and the others become two slices. */
  #sliceFarDelay(topicId: number): void {
    const { timers } = this.machine;
    const dueMs = this.replica.logTimeMs() + MAX_SEND_DELAY_MS;
    const deferral = { flag: BatchFlag.deliverAt, delay: dueMs };
    const position = this.batch({ idLow: 90, count: 3, deferral }, EntryType.batch, topicId);
    this.command({
      type: 'delayCancelIn',
      position,
      messageIndex: 1,
      level: 0,
      dueMs,
      topicId,
      timerPosition: position,
    });
    expect(timers.cancelled.has(position, 1)).toBe(true);

    const slices = [90, 92].map((idLow) => {
      const copy = this.batch({ idLow, deferral }, EntryType.relocated, topicId);
      return this.row(copy, { topicId, messageIndex: WHOLE_BATCH, bucket: bucketOf(dueMs) });
    });
    this.command(
      { type: 'timersSlice', isNear: false, units: [position, position, dueMs], slices: [0, 0, 0, 2] },
      slices,
    );
    expect([timers.cancelled.of(position), timers.wheel.pendingIn(bucketOf(dueMs))]).toEqual([undefined, 2]);
  }

  /** A consumer group waits at the seal although it has not asked for an order. */
  #sealLeniently(topicId: number): void {
    const { incarnation } = RECORD;
    this.command({ type: 'offsetCommit', commits: [[GROUP, '', [[topicId, 0, 0, 0]]]] });
    this.command({ type: 'topicSeal', name: TOPIC, incarnation, version: 1, purpose: 'order', isLenient: true });
    this.command({ type: 'topicChange', ...RECORD, version: 2, places: [['a', 2, -1]] });
    expect(this.machine.seals.before(GROUP, topicId)).toMatchObject({ isLenient: true });
  }

  /** The answer of level 7 outlasts an hour without requests. */
  #answerAfterPause(topicId: number): void {
    this.replica.passTime(3_600_000);
    const command = { type: 'groupResetOffset', group: GROUP, topicId, queueId: 0, offset: 0 } as const;
    this.command({ type: 'once', client: 7, number: 1, open: 1, redo: false, note: [], command });
    expect(this.machine.answers.find({ client: 2 ** 52, number: 9, open: 7 })).not.toBeNull();
  }
}
