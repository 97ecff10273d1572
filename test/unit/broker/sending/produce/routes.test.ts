import { describe, expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { UnversionedSenders } from '../../../../../src/broker/sending/produce/unversioned-senders.ts';
import { errorCodeOf } from '../../../../../src/protocol/errors.ts';
import { ANY_QUEUE } from '../../../../../src/protocol/operations/send.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { Perm } from '../../../../../src/protocol/perm.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

function world() {
  const broker = new BrokerHarness(
    {},
    undefined,
    {},
    { featureLevel: { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true } },
  );
  broker.replica.leadReady();
  broker.replica.settle();
  const session = broker.session();
  const own = { brokerName: 'broker-a', queues: 1 };
  const other = { brokerName: 'broker-b', queues: 1 };
  const topic = { topic: 'T', topicId: 7, perm: 6, messageType: 'normal', replication: 2, deleted: false } as const;
  broker.ask(session, Op.topicPut, { ...topic, version: 1, placement: [own, other] });

  const close = () =>
    broker.request(session, Op.topicPut, { ...topic, version: 2, placement: [{ ...own, perm: Perm.read }, other] });
  /** @returns the error or the offset */
  const sent = (sequence: number, routeVersion: number | undefined, settles = true) => {
    const batch = makeBatch({ producerId: 5, sequence });
    const parts = [{ topic: 'T', queueId: 0, sizeBytes: batch.length, routeVersion }];
    const id = broker.request(session, Op.send, { oneWay: false, replication: 0, parts }, batch);
    if (settles) broker.replica.settle();
    const [error, offset] = (session.answers.get(id) ?? []) as number[];
    return error ? errorCodeOf(error) : offset;
  };
  return { broker, close, sent };
}

describe('a closed queue', () => {
  test('answers a repetition as before, and is final only for an outdated route', () => {
    const { broker, close, sent } = world();
    const offset = sent(0, 1);
    close();
    broker.replica.settle();

    const versions = [1, ANY_QUEUE, 2, undefined];
    expect(versions.map((version) => sent(0, version))).toEqual(versions.map(() => offset));
    expect(versions.map((version) => sent(1, version))).toEqual([
      'ROUTE_CHANGED',
      'ROUTE_CHANGED',
      'QUEUES_CLOSED',
      'QUEUES_CLOSED',
    ]);
  });

  test('is not final while an earlier attempt waits for apply', () => {
    const { broker, close, sent } = world();
    close();
    sent(0, 1, false);
    broker.replica.commit(broker.machine.appliedIndex + 1);

    expect(sent(0, 1)).toBe('QUEUES_CLOSED');
    expect(sent(0, 1)).toBe(0);
  });

  test('is not final for a producer that it has forgotten', () => {
    const { broker, close, sent } = world();
    close();
    broker.replica.settle();

    expect(sent(3, 1)).toBe('UNKNOWN_PRODUCER');
  });
});

test('senders without route versions are named by topic, while they are connected', () => {
  const session = BrokerHarness.ready().session();
  const senders = new UnversionedSenders();
  senders.add(session, 1);
  senders.add(session, 1);
  expect([senders.of(1), senders.of(2)]).toEqual([[expect.stringContaining(session.address)], []]);

  senders.closed(session);
  expect(senders.of(1)).toEqual([]);
});
