import { expect } from 'vitest';
import { LEFT_TOPIC_ID, markAsMoved } from '../../../src/broker/rescaling/moves/state/moved-batch.ts';
import { msgIdOf } from '../../../src/broker/sending/dedup/state/indexed-keys.ts';
import { WHOLE_BATCH } from '../../../src/broker/sending/references/state/delivery.ts';
import { RESULTS_TOPIC } from '../../../src/protocol/names.ts';
import { BatchFlag } from '../../../src/protocol/record-batch.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { makeBatch } from '../../tools/support/fake-broker.ts';
import { TOPIC_ID } from './state-5.ts';
import { Level11Entries } from './state-11.ts';

const GROUP = 'hooks';
const RECORD = {
  name: GROUP,
  incarnation: 79,
  perm: 6,
  messageType: 'normal',
  replication: 2,
  deleted: false,
} as const;
const READ_ONLY = 4;
export const FOREIGN_TOPICS = {
  type: 'foreignTopics',
  records: [
    ['far', 80, 2, [['b', 4, -1]], 6, 'fifo', 2, false],
    ['far-ranked', 81, 1, [['b', 3, -1]], 6, 'normal', 2, false, 3],
  ],
  ended: ['gone'],
} as const;

/** Adds entries for the tables and items that level 12 brought. */
export class Level12Entries extends Level11Entries {
  #topicId = 0;

  override addAll(): void {
    super.addAll();
    this.command({ type: 'topicPut', ...RECORD, version: 1, places: [['a', 1, -1]] });
    this.#topicId = this.machine.topics.named(GROUP)?.id as number;
    this.command({ type: 'workersRegister', group: GROUP, topicId: this.#topicId, begin: 'first' });

    this.#leaveGaps();
    this.#loseResult();
    this.#seal();
    this.#move();
    this.command({
      type: 'troublesNote',
      rows: [[this.#topicId, GROUP, 'partlyFailing', this.replica.logTimeMs(), 0]],
    });

    this.command({ type: 'takenBack', generation: 4, keepsOffsets: false });
    expect(this.machine.shift.current).toBeGreaterThan(0);
    this.command({ type: 'drillBegin' });
    this.command(FOREIGN_TOPICS);
    expect(this.machine.foreignTopics.size).toBe(2);
  }

  /**
   * Of four jobs, the first sleeps and the last is in progress. The two between them have results, and become a gap.
   */
  #leaveGaps(): void {
    const topicId = this.#topicId;
    const place = { group: GROUP, topicId, queueId: 0 };
    for (let job = 0; job < 4; job++) this.batch({}, EntryType.batch, topicId);
    this.command({ type: 'popTake', ...place, from: 0, count: 4, invisibleMs: 60_000 });
    const checkpoint = this.lastToken();

    const notes = [
      [0, checkpoint, 1, 'CD'.repeat(16), '2'],
      [0, checkpoint, 2, 'EF'.repeat(16), JSON.stringify('large'.repeat(250))],
    ] as const;
    this.command({ type: 'popNotes', group: GROUP, topicId, kind: 'result', notes });
    this.command({ type: 'popSleep', ...place, checkpoint, from: 0, to: 1, invisibleMs: 600_000 });
    this.command({ type: 'thin', topicId, queueId: 0, to: 4, wantedFrom: 4, cause: 'age' });
    expect(this.machine.gaps.size).toBe(1);

    const copy = this.row(this.batch({}, EntryType.relocated, topicId), { topicId, messageIndex: WHOLE_BATCH });
    const logTimesMs = [this.replica.logTimeMs() - 1, this.replica.logTimeMs()];
    const kept = { from: 0, offsets: [0, 3], wantedFrom: 4, logTimesMs };
    this.command({ type: 'retainSome', topicId, queueId: 0, ...kept, cause: 'age', isForced: false }, [copy, copy]);
  }

  /** The packing of the oldest result finds nothing. Later results still wait for theirs. */
  #loseResult(): void {
    const { keptResults } = this.machine;
    const [{ from, to }] = keptResults.unpreserved as [(typeof keptResults.unpreserved)[number]];
    this.command({ type: 'resultsOpen', topic: RESULTS_TOPIC, defaultBytes: 2 ** 28 });
    this.command({ type: 'resultsPacked', topic: RESULTS_TOPIC, from, to, count: 0 });

    expect(keptResults.lost).not.toBeNull();
    expect(keptResults.unpreserved).not.toEqual([]);
  }

  /** The queue has come here from `b`, which borrows its limit. The next change has begun. */
  #seal(): void {
    const seal = { type: 'topicSeal', name: GROUP, incarnation: RECORD.incarnation } as const;
    const places = [
      ['a', 2, -1],
      ['b', 1, READ_ONLY],
    ] as const;
    this.command({ ...seal, version: 1, purpose: 'move', isLenient: false });
    this.command({ type: 'topicChange', ...RECORD, version: 2, places });
    this.command({ ...seal, version: 2, purpose: 'drain', isLenient: true });
    this.command({ type: 'sealsPass', group: GROUP, seals: [], token: 2 ** 40 });
    expect([this.machine.seals.all().length, this.machine.seals.sealing.size]).toEqual([1, 1]);

    this.command({
      type: 'loanSet',
      topicId: this.#topicId,
      version: 2,
      group: GROUP,
      borrower: 'b',
      term: 3,
      serial: 9,
      isEnded: false,
    });
    expect(this.machine.loans.all()).toHaveLength(1);
  }

  /** One parcel is leaving, and another one is announced. */
  #move(): void {
    const dueMs = this.replica.logTimeMs() + 3_600_000;
    const delayed = { idLow: 77, deferral: { flag: BatchFlag.deliverAt, delay: dueMs } };
    const position = this.batch(delayed);
    const job = makeBatch(delayed);
    markAsMoved(job, dueMs);
    const left = this.row(position, { topicId: LEFT_TOPIC_ID });
    this.command({ type: 'parcelPack', topicId: TOPIC_ID, to: 'b', above: 6, jobs: [[0, dueMs, position, job]] }, [
      left,
    ]);
    expect(this.machine.moves.parcels.get(TOPIC_ID)?.jobs).toHaveLength(1);

    const topicId = this.#topicId;
    this.command({ type: 'parcelAnnounce', topicId, from: 'b', number: 4, ids: ['AB'.repeat(16)] });
    this.command({ type: 'formerHomesAdd', topicId, brokerNames: ['b'], isLenient: true });
    this.command({ type: 'duplicatesSet', holders: [[msgIdOf(job, 0), 'CD'.repeat(16)]] });
    this.command({ type: 'dedupAdopt', topicId, keys: [[[1, 2, 3, 4], msgIdOf(job, 0), dueMs]] });
  }
}
