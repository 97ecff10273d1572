import { describe, expect, test, vi } from 'vitest';
import type { QueueState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { UncommittedSequences } from '../../../../../src/broker/sending/produce/uncommitted-sequences.ts';
import { compressor } from '../../../../../src/protocol/body-codecs.ts';
import { ERRORS } from '../../../../../src/protocol/errors.ts';
import { ReplicationMode } from '../../../../../src/protocol/operations/send.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { Batch, Codec, writeBatchChecksum } from '../../../../../src/protocol/record-batch.ts';
import { encodeBatch } from '../../../../../src/protocol/record-batch-encoder.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { changedTopic, deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';

describe('sends', () => {
  test('the ack comes when the entry is applied, not before', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const id = broker.send(session, 'T', 0, makeBatch());
    expect(session.answers.has(id)).toBe(false);
    broker.replica.commit();
    expect(session.answers.get(id)).toEqual([0, 0, broker.replica.logTimeMs()]);
  });

  test('compressed bodies are taken, and hello says so; an unknown codec is refused', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const messages = [{ body: new Uint8Array(5_000), bornTimeMs: 1 }];
    const header = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: new Uint8Array(8), idLow: 0 };
    const batch = encodeBatch(messages, header, 0, 0, 1, undefined, compressor(1)).bytes;
    expect(broker.broker.greeting).toMatchObject({ maxCodec: 1 });
    expect(broker.sent(session, 'T', 0, batch)).toEqual([0, 0]);
    const later = batch.slice();
    later[Batch.codec] = Codec.zlib;
    writeBatchChecksum(later);
    expect(broker.sent(session, 'T', 0, later)[0]).toBe(ERRORS.UNSUPPORTED_VERSION.number);
  });

  test('each part of a request has its own result, in order', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const parts = [makeBatch({ count: 2 }), makeBatch(), makeBatch({ count: 3 }), makeBatch()];
    const broken = parts[3] as Uint8Array;
    broken[90] = (broken[90] as number) ^ 1;
    const topics = ['T', 'missing', 'T', 'T'];
    const id = broker.request(
      session,
      Op.send,
      {
        oneWay: false,
        replication: 0,
        parts: parts.map(({ length }, i) => ({ topic: topics[i] as string, queueId: 0, sizeBytes: length })),
      },
      new Uint8Array(Buffer.concat(parts)),
    );
    broker.replica.commit();
    const time = broker.replica.logTimeMs();
    expect(session.answers.get(id)).toEqual([
      0,
      0,
      time,
      ERRORS.TOPIC_NOT_FOUND.number,
      -1,
      0,
      0,
      2,
      time,
      ERRORS.CORRUPT_BATCH.number,
      -1,
      0,
    ]);
  });

  test('no topic, no queue, no permission, bad sizes, a busy or full replica: each its code, nothing proposed', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    broker.ask(session, Op.topicPut, newTopic(broker, 'readOnly', { perm: 4 }));
    const entries = broker.replica.positions.length;
    expect(broker.sent(session, 'nope', 0, makeBatch())[0]).toBe(ERRORS.TOPIC_NOT_FOUND.number);
    expect(broker.sent(session, 'T', 4, makeBatch())[0]).toBe(ERRORS.QUEUE_NOT_FOUND.number);
    expect(broker.sent(session, 'readOnly', 0, makeBatch())[0]).toBe(ERRORS.NO_PERMISSION.number);
    const body = { oneWay: false, replication: 0, parts: [{ topic: 'T', queueId: 0, sizeBytes: 5 }] };
    expect(session.answers.get(broker.request(session, Op.send, body, makeBatch()))).toBe('BAD_REQUEST');
    for (const [refusal, code] of [
      ['tooManyUncommitted', 'BUSY'],
      ['diskFull', 'DISK_FULL'],
      ['poisoned', 'STORE_POISONED'],
    ] as const) {
      broker.replica.refusal = refusal;
      expect(broker.sent(session, 'T', 0, makeBatch())[0]).toBe(ERRORS[code].number);
    }
    expect(broker.replica.positions.length).toBe(entries);
  });

  test('pending sends are bounded: BUSY at the bound, room again after apply', () => {
    const broker = BrokerHarness.ready({ T: 1 }, { maxPendingSends: 2 });
    const session = broker.session();
    const ids = [0, 1, 2].map(() => broker.send(session, 'T', 0, makeBatch()));
    expect(session.answers.get(ids[2] as number)).toEqual([ERRORS.BUSY.number, -1, 0]);
    broker.replica.commit();
    expect(broker.sent(session, 'T', 0, makeBatch())).toEqual([0, 2]);
  });

  test('a topic deleted under a send: apply refuses it, alike on every replica', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const gone = broker.request(session, Op.topicPut, deletedTopic(broker, 'T'));
    const id = broker.send(session, 'T', 0, makeBatch());
    broker.replica.commit();
    expect(session.answers.get(gone)).toEqual({ replication: 2 });
    expect(session.answers.get(id)).toEqual([ERRORS.TOPIC_NOT_FOUND.number, -1, broker.replica.logTimeMs()]);
  });

  test('leadership lost: what was proposed is unknown, never "not stored"; later sends are redirected', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const id = broker.send(session, 'T', 0, makeBatch({ producerId: 5 }));
    broker.replica.follow(2);
    expect(session.answers.get(id)).toEqual([ERRORS.OUTCOME_UNKNOWN.number, -1, 0]);
    expect(session.answers.get(broker.send(session, 'T', 0, makeBatch()))).toBe('NOT_LEADER');
    // The entry is committed after all, and the same replica leads again: the resend finds the first answer.
    broker.replica.settle();
    broker.replica.leadReady(3);
    expect(broker.sent(session, 'T', 0, makeBatch({ producerId: 5 }))).toEqual([0, 0]);
    expect(broker.machine.topics.queue(1, 0)?.nextOffset).toBe(1);
  });

  test('an entry that another leader wrote over is not mistaken for the one that waited', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const lost = broker.send(session, 'T', 0, makeBatch({ producerId: 5 }));
    broker.replica.follow(2);
    broker.replica.truncateFrom(broker.replica.positions.length);
    broker.replica.lead(3);
    const id = broker.send(session, 'T', 0, makeBatch({ producerId: 6 }));
    expect(session.answers.get(id)).toBe('NOT_READY');
    broker.replica.commit();
    expect(session.answers.get(lost)).toEqual([ERRORS.OUTCOME_UNKNOWN.number, -1, 0]);
    expect(broker.sent(session, 'T', 0, makeBatch({ producerId: 5 }))).toEqual([0, 0]);
  });

  test('leader: acknowledged at once without an offset, only while the quorum is fresh and the sequence passes', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    broker.ask(session, Op.topicPut, changedTopic(broker, 'T', { replication: ReplicationMode.leader }));
    const send = (sequence: number) => broker.send(session, 'T', 0, makeBatch({ producerId: 5, sequence }));
    const time = broker.replica.logTimeMs();
    const first = send(0);
    const second = send(1);
    expect(session.answers.get(first)).toEqual([0, -1, time]);
    expect(session.answers.get(second)).toEqual([0, -1, time]);
    const gap = send(3);
    expect(session.answers.has(gap)).toBe(false);
    const retry = send(1);
    expect(session.answers.has(retry)).toBe(false);
    broker.replica.fresh = false;
    const stale = send(2);
    expect(session.answers.has(stale)).toBe(false);
    broker.replica.commit();
    expect(session.answers.get(gap)).toEqual([ERRORS.OUT_OF_SEQUENCE.number, -1, time]);
    expect(session.answers.get(retry)).toEqual([0, 1, time]);
    expect(session.answers.get(stale)).toEqual([0, 2, time]);
  });

  test('leader: the sequence must also follow the batches in flight that wait for their quorum', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    broker.ask(session, Op.topicPut, changedTopic(broker, 'T', { replication: ReplicationMode.leader }));
    const send = (epoch: number, sequence: number, mode: number = ReplicationMode.leader): number =>
      broker.send(session, 'T', 0, makeBatch({ producerId: 5, epoch, sequence }), mode);

    send(0, 0, ReplicationMode.all);
    expect(session.answers.has(send(0, 1))).toBe(true);

    send(1, 0, ReplicationMode.all);
    const fenced = send(0, 2);
    expect(session.answers.has(fenced)).toBe(false);
    broker.replica.settle();
    expect(session.answers.get(fenced)).toEqual([ERRORS.FENCED.number, -1, expect.any(Number)]);
  });

  test('leader: whose state may be forgotten before the batch is applied waits for the verdict', () => {
    const broker = BrokerHarness.ready({});
    const session = broker.session();
    broker.ask(session, Op.topicPut, newTopic(broker, 'quick', { replication: 1 }));
    const { producers, topics } = broker.machine;
    const send = (producerId: number, sequence: number): number =>
      broker.send(session, 'quick', 0, makeBatch({ producerId, sequence }), ReplicationMode.leader);
    const isAcknowledged = (id: number): boolean => session.answers.has(id);
    const errorOf = (id: number): unknown => (session.answers.get(id) as number[])[0];
    const { replica } = broker;
    send(5, 0);
    replica.settle();
    replica.passTime(StateLimits.producerExpiryMs);
    expect(isAcknowledged(send(5, 1))).toBe(true);
    replica.settle();
    replica.passTime(StateLimits.producerExpiryMs + 1);
    const late = send(5, 2);
    expect(isAcknowledged(late)).toBe(false);
    replica.settle();
    expect(errorOf(late)).toBe(ERRORS.UNKNOWN_PRODUCER.number);
    // The table of producers is full: the next one replaces the producer that was silent for longest.
    send(6, 0);
    replica.settle();
    const queue = topics.named('quick')?.queues[0] as QueueState;
    for (let id = 1_000; producers.size < StateLimits.maxProducerStates; id++)
      producers.accept(queue, id, 0, 0, 1, 0, replica.logTimeMs());
    expect(isAcknowledged(send(7, 0))).toBe(true);
    const evicted = send(6, 1);
    expect(isAcknowledged(evicted)).toBe(false);
    replica.settle();
    expect(errorOf(evicted)).toBe(ERRORS.UNKNOWN_PRODUCER.number);
    expect([7, 2_000].map((id) => isAcknowledged(send(id, 1)))).toEqual([true, true]);
    replica.settle();
  });

  // Otherwise the deleted topic and its queues stay in memory for as long as the leader leads.
  test('what was proposed behind the deletion of its topic is forgotten when it is applied', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const proposed = vi.spyOn(UncommittedSequences.prototype, 'proposed');
    broker.request(session, Op.topicPut, deletedTopic(broker, 'T'));
    broker.send(session, 'T', 0, makeBatch({ producerId: 5 }), ReplicationMode.leader);
    broker.send(session, 'T', 0, makeBatch({ producerId: 6 }), ReplicationMode.all);
    const [uncommitted] = proposed.mock.contexts as UncommittedSequences[];
    proposed.mockRestore();
    expect(uncommitted?.isEmpty).toBe(false);
    broker.replica.settle();
    expect(broker.machine.topics.named('T')).toBe(undefined);
    expect(uncommitted?.isEmpty).toBe(true);
  });

  test('a send may ask for more than the topic, never for less', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    const less = broker.send(session, 'T', 0, makeBatch({ producerId: 5 }), ReplicationMode.leader);
    expect(session.answers.has(less)).toBe(false);
    broker.replica.inSync = false;
    const all = broker.send(session, 'T', 0, makeBatch(), ReplicationMode.all);
    broker.replica.commit();
    expect(session.answers.has(less)).toBe(true);
    expect(session.answers.has(all)).toBe(false);
    broker.replica.nowInSync();
    expect(session.answers.get(all)).toEqual([0, 1, broker.replica.logTimeMs()]);
  });

  test('all: stored and applied, but leadership is lost before every replica has it: unknown', () => {
    const broker = BrokerHarness.ready();
    const session = broker.session();
    broker.replica.inSync = false;
    const all = broker.send(session, 'T', 0, makeBatch(), ReplicationMode.all);
    broker.replica.commit();
    broker.replica.follow(2);
    expect(session.answers.get(all)).toEqual([ERRORS.OUTCOME_UNKNOWN.number, -1, broker.replica.logTimeMs()]);
  });
});
