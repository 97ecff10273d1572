import { describe, expect, onTestFinished, test } from 'vitest';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { DEFAULT_DEDUP_WINDOW_MS, dedupProperties, MAX_DEDUP_WINDOW_MS } from '../../../../../src/protocol/dedup.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { DROPPED, offsetOfDropped, ReplicationMode } from '../../../../../src/protocol/operations/send.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../src/protocol/properties.ts';
import { BatchFlag } from '../../../../../src/protocol/record-batch.ts';
import { offlineState } from '../../../../../src/reader/offline-state.ts';
import { type BatchOptions, BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { changedTopic, deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';

const DUPLICATE = [0, DROPPED];
const FULL = [ERRORS.TOO_MANY.number, -1];

const keyed = (key: string, windowMs?: number, more: BatchOptions = {}): Uint8Array =>
  makeBatch({ properties: [dedupProperties(key, windowMs)], ...more });

const several = (keys: readonly string[], more: BatchOptions = {}): Uint8Array =>
  makeBatch({ properties: keys.map((key) => dedupProperties(key, 1_000)), ...more });
const numbered = (length: number): string[] => Array.from({ length }, (_, i) => `k${i}`);

class Group {
  readonly harness = BrokerHarness.ready({ T: 2, U: 1 });
  readonly session = this.harness.session();

  propose(batch: Uint8Array, topic = 'T', queueId = 0): number {
    const request = { oneWay: false, replication: 0, parts: [{ topic, queueId, sizeBytes: batch.length }] };
    return this.harness.request(this.session, Op.sendDeduplicated, request, batch);
  }

  /** @returns [error, base offset] */
  send(batch: Uint8Array, topic = 'T', queueId = 0): unknown[] {
    const requestId = this.propose(batch, topic, queueId);
    this.harness.replica.settle();
    return (this.session.answers.get(requestId) as unknown[]).slice(0, 2);
  }

  lookUp(key: string, topic = 'T'): unknown {
    return this.harness.ask(this.session, Op.dedupKeyGet, { topic, key });
  }

  use(topic = 'T'): unknown {
    return this.harness.ask(this.session, Op.topicList, { topics: [topic] }).topics[0]?.dedup;
  }
}

function limitKeys(maxDedupKeys: number): void {
  const before = StateLimits.maxDedupKeys;
  Object.assign(StateLimits, { maxDedupKeys });
  onTestFinished(() => void Object.assign(StateLimits, { maxDedupKeys: before }));
}

describe('deduplication', () => {
  test('a key is taken for its window in all queues of its topic, and duplicates do not extend it', () => {
    const group = new Group();
    const { replica } = group.harness;
    expect(group.send(keyed('k', 1_000))).toEqual([0, 0]);
    expect(group.send(keyed('K'))).toEqual([0, 1]);
    expect(group.send(keyed('k'), 'U')).toEqual([0, 0]);
    replica.passTime(999);
    expect([group.send(keyed('k', 1)), group.send(keyed('k', 9_000), 'T', 1)]).toEqual([DUPLICATE, DUPLICATE]);
    replica.passTime(1);
    expect(group.send(keyed('k'))).toEqual([0, 2]);
    expect(group.use()).toEqual({ keys: 2, maxKeys: 799_999, duplicates: 2 });
  });

  test('a lookup names the stored message, and sees the end of a window without a further entry', () => {
    const group = new Group();
    const untilMs = group.harness.replica.logTimeMs() + DEFAULT_DEDUP_WINDOW_MS;
    expect(group.use()).toBeUndefined();
    group.send(keyed('größe 1', undefined, { idLow: 2 ** 40 + 5 }));
    group.send(keyed('größe 1', undefined, { idLow: 6 }));
    expect(group.lookUp('größe 1')).toEqual({ stored: { msgId: '01020304050607080000010000000005', untilMs } });
    expect([group.lookUp('other'), group.lookUp('größe 1', 'U'), group.lookUp('k', 'missing')]).toEqual([
      {},
      {},
      'TOPIC_NOT_FOUND',
    ]);
    group.harness.replica.passTime(DEFAULT_DEDUP_WINDOW_MS);
    expect(group.lookUp('größe 1')).toEqual({});
    expect(group.use()).toMatchObject({ keys: 0 });
  });

  test("a producer's resend gets its first answer, also after the window", () => {
    const group = new Group();
    const answers = (): unknown[] => [0, 1].map((sequence) => group.send(keyed('k', 10, { producerId: 7, sequence })));
    expect(answers()).toEqual([[0, 0], DUPLICATE]);
    group.harness.replica.passTime(100);
    expect(answers()).toEqual([[0, 0], DUPLICATE]);
    expect(group.use()).toMatchObject({ duplicates: 1 });
  });

  test('replication `leader` waits for apply, for the keyed batch and for the one behind it', () => {
    const group = new Group();
    const { harness, session } = group;
    harness.ask(session, Op.topicPut, changedTopic(harness, 'T', { replication: ReplicationMode.leader }));
    const plain = (sequence: number): number => harness.send(session, 'T', 0, makeBatch({ producerId: 7, sequence }));
    const ids = [plain(0), group.propose(keyed('k', 10, { producerId: 7, sequence: 1 })), plain(2)];
    expect(ids.map((id) => session.answers.has(id))).toEqual([true, false, false]);
    harness.replica.settle();
    expect(ids.map((id) => (session.answers.get(id) as unknown[])[1])).toEqual([-1, 1, 2]);
  });

  test('an entry that a new leader has truncated takes no key', () => {
    const group = new Group();
    const { replica } = group.harness;
    group.propose(keyed('k'));
    replica.follow(5);
    replica.truncateFrom(replica.commitIndex() + 1);
    replica.leadReady();
    expect(group.send(keyed('k'))).toEqual([0, 0]);
  });

  test('a delayed message takes its key when it is stored', () => {
    const group = new Group();
    const delayed = keyed('k', 1_000, { deferral: { flag: BatchFlag.delayMs, delay: 1_000 } });
    expect([group.send(delayed), group.send(delayed)]).toEqual([[0, -1], DUPLICATE]);
    expect(group.harness.machine.timers.wheel.pending).toBe(1);
  });

  test('an ordinary send of the same bytes is not dropped, and takes no key', () => {
    const group = new Group();
    const copy = (key: string): unknown[] => group.harness.sent(group.session, 'T', 0, keyed(key));
    expect([copy('k'), group.send(keyed('k')), copy('k')].map(([, offset]) => offset)).toEqual([0, 1, 2]);
  });

  test('a full table refuses new keys, forgets none, and leaves room for other topics', () => {
    limitKeys(10);
    const group = new Group();
    for (let i = 0; i < 8; i++) expect(group.send(keyed(`k${i}`, 1_000 + i))).toEqual([0, i]);
    expect(group.use()).toMatchObject({ keys: 8, maxKeys: 8 });
    expect([group.send(keyed('k8')), group.send(keyed('k0')), group.lookUp('k8')]).toEqual([FULL, DUPLICATE, {}]);
    expect(group.send(keyed('k'), 'U')).toEqual([0, 0]);
    group.harness.replica.passTime(1_001);
    expect(group.send(keyed('k8'))).toEqual([0, 8]);
  });

  test('expired keys are removed in steps, and a deleted topic frees its keys at once', () => {
    const group = new Group();
    const { harness, session } = group;
    for (let i = 0; i < 100; i++) group.send(keyed(`k${i}`, 10 + i));
    harness.replica.passTime(1_000);
    // The first row of k99 is still there when the key is taken again.
    expect([group.send(keyed('k99')), harness.machine.dedupKeys.size]).toEqual([[0, 100], 37]);
    expect([group.send(keyed('k99')), harness.machine.dedupKeys.size]).toEqual([DUPLICATE, 1]);
    harness.ask(session, Op.topicPut, deletedTopic(harness, 'T'));
    expect(harness.machine.dedupKeys.size).toBe(0);
    harness.ask(session, Op.topicPut, newTopic(harness, 'T'));
    expect(group.send(keyed('k99'))).toEqual([0, 0]);
  });

  test('a replica that continues from a snapshot makes the same decisions', () => {
    const group = new Group();
    const { machine, replica } = group.harness;
    const sendMany = (): void => {
      for (let i = 0; i < 150; i++) group.send(keyed(`k${i % 140}`, 1 + ((i * 37) % 200)), i % 2 === 0 ? 'U' : 'T');
    };
    sendMany();
    const restored = offlineState('broker-a');
    restored.restore(machine.snapshot());
    const from = machine.appliedIndex + 1;
    replica.passTime(150);
    sendMany();
    replica.replay(restored, from, machine.appliedIndex);
    expect(restored.digest()).toBe(machine.digest());
    expect(Buffer.compare(restored.snapshot(), machine.snapshot())).toBe(0);
  });

  test.each<[string, Uint8Array]>([
    ['no key', makeBatch()],
    ['an empty key', keyed('')],
    ['a long key', keyed('k'.repeat(257))],
    ['a window of 0', keyed('k', 0)],
    ['a long window', keyed('k', MAX_DEDUP_WINDOW_MS + 1)],
    [
      'a window that is no number',
      makeBatch({ properties: [[...dedupProperties('k', undefined), [Property.dedupWindowMs, '1e3']]] }),
    ],
    ['33 messages', several(numbered(33))],
    ['a second message without a key', makeBatch({ properties: [dedupProperties('a', 5), []] })],
    [
      'a second message with a window of 0',
      makeBatch({ properties: [dedupProperties('a', 5), dedupProperties('b', 0)] }),
    ],
    ['a transaction', keyed('k', 5, { producerId: 7, deferral: { flag: BatchFlag.half, delay: 0 } })],
  ])('a batch with %s is refused before it is in the log', (_name, batch) => {
    const group = new Group();
    const before = group.harness.machine.appliedIndex;
    expect([group.send(batch), group.harness.machine.appliedIndex]).toEqual([[ERRORS.BAD_REQUEST.number, -1], before]);
  });
});

describe('a batch with several keys', () => {
  test('takes each key for the id and the window of its own message', () => {
    const group = new Group();
    const nowMs = group.harness.replica.logTimeMs();
    expect(
      group.send(makeBatch({ properties: [dedupProperties('a', 900), dedupProperties('b', 5)], idLow: 0xff })),
    ).toEqual([0, 0]);
    expect([group.lookUp('a'), group.lookUp('b')]).toEqual([
      { stored: { msgId: '010203040506070800000000000000FF', untilMs: nowMs + 900 } },
      { stored: { msgId: '01020304050607080000000000000100', untilMs: nowMs + 5 } },
    ]);
    group.harness.replica.passTime(5);
    expect([group.send(keyed('b')), group.harness.machine.dedupKeys.size]).toEqual([[0, 2], 2]);
  });

  test('stores nothing if a key is taken, names the duplicates, and is never stored by a resend', () => {
    const group = new Group();
    group.send(several(['k1', 'k31']));
    const mixed = several(numbered(32), { producerId: 7 });
    const answer = [0, offsetOfDropped(0x8000_0002)];
    expect([group.send(mixed), group.lookUp('k0')]).toEqual([answer, {}]);
    group.harness.replica.passTime(1_000);
    expect(group.send(mixed)).toEqual(answer);
    expect(group.send(several(['k0', 'k2'], { producerId: 7, sequence: 32 }))).toEqual([0, 2]);
    expect(group.use()).toMatchObject({ keys: 2, duplicates: 2 });

    const restored = offlineState('broker-a');
    restored.restore(group.harness.machine.snapshot());
    const queue = restored.topics.named('T')?.queues[0];
    expect(queue && restored.producers.check(queue, 7, 0, 0, 32)).toMatchObject({
      duplicate: true,
      baseOffset: answer[1],
    });
  });

  test('is refused if two of them are equal', () => {
    const group = new Group();
    expect([group.send(several(['a', 'b', 'a'])), group.lookUp('a')]).toEqual([[ERRORS.BAD_REQUEST.number, -1], {}]);
  });

  test('is refused if the table has no room for all, but its duplicates are named first', () => {
    limitKeys(10);
    const group = new Group();
    group.send(several(numbered(6)));
    const answers = [
      ['a', 'b', 'c'],
      ['a', 'k0', 'b', 'c'],
      ['a', 'b'],
    ].map((keys) => group.send(several(keys)));
    expect(answers).toEqual([FULL, [0, offsetOfDropped(0b10)], [0, 6]]);
  });
});
