import { expect } from 'vitest';
import { dedupProperties } from '../../../src/protocol/dedup.ts';
import { Property } from '../../../src/protocol/properties.ts';
import { BatchFlag } from '../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { TOPIC_ID } from './state-5.ts';
import { Level9Entries } from './state-9.ts';

const GROUP = 'tenants';
export const FAIR_LIMIT = {
  type: 'groupFairLimit',
  group: GROUP,
  topic: 'orders',
  messages: 100,
  perMs: 60_000,
  concurrency: 5,
  part: 0,
  parts: 2,
  keyConcurrency: 2,
  keyMessages: 10,
  keyPerMs: 1_000,
} as const;

/** Adds entries for the tables and items that level 10 brought. */
export class Level10Entries extends Level9Entries {
  override addAll(): void {
    super.addAll();
    this.command({ type: 'workersRegister', group: GROUP, topicId: TOPIC_ID, begin: 'first' });
    this.command(FAIR_LIMIT);
    const until = [
      [Property.dedupGroup, GROUP],
      [Property.dedupUntil, 'finished'],
    ] as const;
    this.batch({ properties: [[...dedupProperties('export-7', undefined), ...until]] }, EntryType.guarded);
    expect(this.machine.jobKeys.size).toBe(1);
    this.#pop();
    const dueMs = this.replica.logTimeMs() + 3_600_000;
    const position = this.batch({ count: 3, deferral: { flag: BatchFlag.deliverAt, delay: dueMs } });
    const timer = { position, level: 0, dueMs, topicId: TOPIC_ID, timerPosition: position };
    this.command({ type: 'delayCancelIn', ...timer, messageIndex: 0 });
    this.command({ type: 'delayRun', ...timer, messageIndex: 1 }, [this.row(position, { messageIndex: 1 })]);
  }

  /** Of four messages, one has failed, one rests with its key, and two wait in its line. */
  #pop(): void {
    const place = { group: GROUP, topicId: TOPIC_ID, queueId: 0 };
    const from = this.machine.topics.queue(TOPIC_ID, 0)?.minOffset as number;
    this.command({ type: 'popLook', ...place, from, count: 4 });
    this.command({
      type: 'popTakeMany',
      group: GROUP,
      topicId: TOPIC_ID,
      invisibleMs: 60_000,
      takes: [],
      picks: [[0, from, [0, 2], []]],
    });
    const checkpoint = this.lastToken();
    this.command({
      type: 'popFail',
      receipt: [GROUP, TOPIC_ID, 0, checkpoint, from],
      invisibleMs: 1_000,
      member: 'm1',
      reason: 'Error: no',
    });
    this.command({ type: 'popBackOff', ...place, checkpoint, from: from + 2, to: from + 3, invisibleMs: 5_000 });
    expect(this.machine.pop.queue(GROUP, TOPIC_ID, 0)?.waiting.size).toBe(2);
  }
}
