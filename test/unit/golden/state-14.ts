import { expect } from 'vitest';
import type { TopicState } from '../../../src/broker/admin/topics/state/topics.ts';
import { Phase } from '../../../src/broker/jobs/pop/state/checkpoints.ts';
import { WHOLE_BATCH } from '../../../src/broker/sending/references/state/delivery.ts';
import { dedupProperties } from '../../../src/protocol/dedup.ts';
import { Property } from '../../../src/protocol/properties.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { SCHEDULE } from './state-8.ts';
import { Level13Entries } from './state-13.ts';

const GROUP = 'exports';
const RECORD = { incarnation: 83, perm: 6, messageType: 'normal', replication: 2, deleted: false } as const;

/** Adds entries for the tables and items that level 14 brought. */
export class Level14Entries extends Level13Entries {
  override addAll(): void {
    super.addAll();
    const { id: topicId } = this.#createTopic(GROUP);
    this.command({ type: 'workersRegister', group: GROUP, topicId, begin: 'first' });

    this.#endJobs(topicId);
    this.#orderJobs(topicId);
    this.#replaceJob(topicId);
    this.#lineUp(topicId);
    this.#adoptSchedule(topicId);
    this.#moveKeys();
    this.#catchUp();
    this.#endSegments();

    const run = { startedMs: this.replica.logTimeMs(), layout: 7, isFinished: true };
    this.command({ type: 'importRecord', topicId, digest: 'ab'.repeat(16), ...run, replaces: false });
    expect(this.machine.imports.pack()).toHaveLength(1);
    this.command({ type: 'groupGiveUp', brokerName: 'lost', isUndo: false });
    expect(this.machine.givenUp.has('lost')).toBe(true);
  }

  #createTopic(name: string): TopicState {
    this.command({ type: 'topicPut', ...RECORD, name, version: 1, places: [['a', 1, -1]] });
    return this.machine.topics.named(name) as TopicState;
  }

  /**
   * Of six jobs, the first is skipped, and the second is removed after its end. The next two fail and are retried
   * together, and then one fails again. The fifth is returned, and the last has progress.
   */
  #endJobs(topicId: number): void {
    const { pop, progressTopics } = this.machine;
    const of = { group: GROUP, topicId };
    const place = { ...of, queueId: 0 };
    const failure = { type: 'popRelease', ...of, member: 'm1', reasons: ['Error: down'] } as const;
    this.batch({ count: 6 }, EntryType.batch, topicId);
    this.command({ type: 'popTake', ...place, from: 0, count: 6, invisibleMs: 60_000 });
    const taken = this.lastToken();

    this.command({
      type: 'popAckRanges',
      ...of,
      ranges: [
        [0, taken, 0, 1, true],
        [0, taken, 1, 1],
      ],
    });
    this.command({ type: 'jobCopiesRemove', group: GROUP, copies: [[topicId, 0, 1]] });
    expect([pop.skipped.jobs.has(place, 0), pop.removed.has(place, 1)]).toEqual([true, true]);

    this.command({
      ...failure,
      jobs: [
        [0, taken, 2, 0, Phase.failed, 0],
        [0, taken, 3, 0, Phase.failed, 0],
        [0, taken, 4, 5_000, Phase.returned, 0],
      ],
    });
    const checkpointOf = (offset: number) => pop.queue(GROUP, topicId, 0)?.checkpointWith(offset)?.id as number;
    const revivals = [[0, 1, [checkpointOf(2), checkpointOf(3)]]] as const;
    this.command({ type: 'popReviveMany', ...of, invisibleMs: 60_000, takes: [], picks: [], revivals });
    expect(checkpointOf(2)).toBe(checkpointOf(3));
    this.command({ ...failure, jobs: [[0, checkpointOf(3), 3, 1_000, Phase.failed, 0]] });
    expect(checkpointOf(3)).toBeLessThan(0);

    this.command({ type: 'popNotes', ...of, kind: 'progress', notes: [[0, taken, 5, 'AB'.repeat(16), '{"page":7}']] });
    expect(progressTopics.mayHave(topicId)).toBe(true);

    // Entries would have to fill the table of removed jobs first.
    pop.skipped.forgetRemovals(place, 1);
  }

  #orderJobs(topicId: number): void {
    this.command({ type: 'orderKeep', group: GROUP, topicId, order: 'key' });
    expect(this.machine.keptOrders.of(GROUP, topicId)).toBe('key');
  }

  /** A job has a key with a window. The batch that replaces it is announced, and has not come yet. */
  #replaceJob(topicId: number): void {
    const { jobKeys, dedupKeys } = this.machine;
    const before = [jobKeys.size, dedupKeys.size];
    const properties = [...dedupProperties('export-8', 3_600_000), [Property.dedupJob, GROUP] as const];
    this.batch({ properties: [properties] }, EntryType.guarded, topicId);
    expect([jobKeys.size - 1, dedupKeys.size - 1]).toEqual(before);

    this.command({ type: 'jobsReplace', checksum: 0xdead_beef, mayRemoveQueued: 1 });
  }

  /** The third transaction of a key has passed the second, and is held behind the first. The last has not joined. */
  #lineUp(topicId: number): void {
    const producerGroup = 'clerks';
    const idOf = (idLow: number): string => `0102030405060708${String(idLow).padStart(16, '0')}`;
    const [first, second, third] = [1, 2, 3, 4].map((idLow) =>
      this.batch(
        { idLow, producerId: 11, sequence: idLow - 1, half: producerGroup, orderingKey: 'account-7' },
        EntryType.batch,
        topicId,
      ),
    ) as [number, number, number];

    for (const transaction of [first, second, third]) this.command({ type: 'transactionJoin', transaction });
    this.command({ type: 'transactionPass', transaction: third, passing: idOf(3), passed: [idOf(2)] });
    this.command({ type: 'transactionEnd', transaction: third, messageId: idOf(3), producerGroup, commit: true }, [
      this.row(third, { topicId, messageIndex: WHOLE_BATCH }),
    ]);

    const [line] = this.machine.transactions.waitlists.all();
    expect(line?.halves.map(({ transaction }) => transaction)).toEqual([first, third, second]);
    expect(line?.heldCount).toBe(1);
  }

  #adoptSchedule(topicId: number): void {
    const nowMs = this.replica.logTimeMs();
    const progress = { isPaused: false, lastDueMs: 0, nextDueMs: nowMs + 3_600_000, waitingRuns: 0 };
    const recentRuns = [{ dueMs: nowMs, number: 1 }];
    this.command({ type: 'scheduleAdoptWithRuns', ...SCHEDULE, topicId, ...progress, recentRuns });
    expect(this.machine.schedules.get(topicId, SCHEDULE.name)).toMatchObject({ recentRuns });
  }

  /** The hold of a topic's first change is settled, that of the second one lasts, and the third is armed. */
  #moveKeys(): void {
    const { keyMoves, moves } = this.machine;
    const { name, id: topicId } = this.#createTopic('invoices');
    const grow = (version: number): void => {
      const places = [
        ['a', version + 1, -1],
        ['b', 1, -1],
      ] as const;
      this.command({ type: 'keyMoveArm', topicId, version });
      this.command({
        type: 'topicSeal',
        name,
        incarnation: RECORD.incarnation,
        version,
        purpose: 'order',
        isLenient: false,
      });
      this.command({ type: 'topicChange', ...RECORD, name, version: version + 1, places });
    };

    grow(1);
    const index = keyMoves.holds.get(topicId)?.index as number;
    this.command({ type: 'keyMoveSettle', topicId, index, asOf: this.machine.appliedIndex });
    expect(keyMoves.lastSettle.index).toBe(this.machine.appliedIndex);

    grow(2);
    this.command({ type: 'keyMoveArm', topicId, version: 3 });
    expect([keyMoves.formerLayouts(topicId).length, keyMoves.holds.size]).toEqual([2, 1]);
    expect(moves.formerHomes.get(topicId)?.has('b')).toBe(true);
  }

  /** An unread topic has a run of copied batches, and its first pull has begun. */
  #catchUp(): void {
    const { id: topicId } = this.#createTopic('clicks');
    for (const idLow of [1, 2]) this.batch({ idLow }, EntryType.batch, topicId);
    const copy = this.row(this.batch({}, EntryType.relocated, topicId), { topicId, messageIndex: WHOLE_BATCH });
    const logTimesMs = [this.replica.logTimeMs(), this.replica.logTimeMs()];
    this.command({ type: 'retain', topicId, queueId: 0, from: 0, logTimesMs, cause: 'age', isForced: false }, [
      copy,
      copy,
    ]);

    this.command({ type: 'topicPulled', topicId });
    expect(this.machine.readers.catchingUp).toEqual([topicId]);
  }

  /** The first segment may be full already. The second one has a single entry, and an unused tail. */
  #endSegments(): void {
    this.replica.endsSegments = true;
    for (let ended = 0; ended < 2; ended++) {
      this.replica.endSegment();
      this.command({ type: 'workersSeen', group: GROUP });
    }

    const end = this.replica.endPosition();
    expect(this.machine.segments.earlyEnds.bytesBetween(0, end)).toBeLessThan(end);
  }
}
