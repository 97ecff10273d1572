import { expect } from 'vitest';
import { WHOLE_BATCH } from '../../../src/broker/sending/references/state/delivery.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { TOPIC_ID } from './state-5.ts';
import { Level10Entries } from './state-10.ts';

const GROUP = 'reports';
const PLACE = { group: GROUP, topicId: TOPIC_ID, queueId: 0 } as const;
export const FAIR_SWITCH = {
  type: 'groupFair',
  group: GROUP,
  topic: 'orders',
  parts: 2,
  isFair: true,
  keyConcurrency: 3,
  keyMessages: 10,
  keyPerMs: 1_000,
} as const;

/** Adds entries for the tables and items that level 11 brought. */
export class Level11Entries extends Level10Entries {
  override addAll(): void {
    super.addAll();
    this.command({ type: 'workersRegister', group: GROUP, topicId: TOPIC_ID, begin: 'first' });
    this.command({ type: 'queueMark', group: GROUP, topicId: TOPIC_ID });
    this.#pop();
    this.#retainRun();
    this.command(FAIR_SWITCH);
    this.command({ type: 'troublesNote', rows: [[TOPIC_ID, GROUP, 'noWorker', this.replica.logTimeMs(), 0]] });
    this.command({ type: 'reinstated', generation: 2 });
    this.command({ type: 'superseded', handover: 3 });
  }

  /** Of three jobs in progress, one ends with a result and one is removed. So is a run of waiting jobs. */
  #pop(): void {
    const from = this.machine.topics.queue(TOPIC_ID, 0)?.minOffset as number;
    this.command({ type: 'popTake', ...PLACE, from, count: 3, invisibleMs: 60_000 });
    const checkpoint = this.lastToken();
    this.command({
      type: 'popNotes',
      group: GROUP,
      topicId: TOPIC_ID,
      kind: 'result',
      notes: [[0, checkpoint, from, 'AB'.repeat(16), '1']],
    });
    this.command({ type: 'popRevoke', ...PLACE, offset: from + 2 });
    this.command({ type: 'popRemoveRuns', ...PLACE, runs: [[from + 5, 2]] });

    const taken = this.machine.pop.queue(GROUP, TOPIC_ID, 0)?.checkpoints.get(checkpoint);
    expect([0, 1, 2].map((at) => taken?.isAcked(from + at))).toEqual([true, false, true]);
  }

  /** Two copied batches share a unit. A topic with an extended retention has no runs. */
  #retainRun(): void {
    this.command({ type: 'retentionSet', name: 'ledger', retentionMs: 2_592_000_000, maxBytes: 2 ** 33 });
    this.command({ type: 'retentionRemove', name: 'orders' });
    const copy = this.row(this.batch({}, EntryType.relocated), { queueId: 2, messageIndex: WHOLE_BATCH });
    const from = this.machine.topics.queue(TOPIC_ID, 2)?.minOffset as number;
    const logTimesMs = [this.replica.logTimeMs() - 1, this.replica.logTimeMs()];
    this.command({ type: 'retain', topicId: TOPIC_ID, queueId: 2, from, logTimesMs, cause: 'age', isForced: false }, [
      copy,
      copy,
    ]);
  }
}
