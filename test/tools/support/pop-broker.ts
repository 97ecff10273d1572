import type { BrokerLimits } from '../../../src/broker/limits.ts';
import type { PopChangeRequest, PopDelivery, PopRequest, PopResponse } from '../../../src/protocol/operations/pops.ts';
import { Op, type ResponseBody } from '../../../src/protocol/operations.ts';
import { Property } from '../../../src/protocol/properties.ts';
import type { RequestKey } from '../../../src/protocol/request-key.ts';
import { BrokerHarness, makeBatch } from './fake-broker.ts';
import type { FakeSession } from './fake-session.ts';
import { newTopic } from './topic-requests.ts';

export const INVISIBLE_MS = 10_000;
export const BY_KEY = { ordered: true, maxMessages: 1, byKey: { maxMessages: 1_024 } } as const;
/** Turns of the event loop within which a pop that has something to give is answered. */
const TURNS = 40;

/** A leader with the topic T, and the pops of the group g. */
export class PopBroker extends BrokerHarness {
  #sent = 0;

  constructor(queues = 1, segmentBytes?: number, limits: Partial<BrokerLimits> = {}, featureLevel?: number) {
    super(limits, segmentBytes);
    if (featureLevel !== undefined) this.featureLevel.announcedLevel = () => featureLevel;
    this.replica.leadReady();
    this.replica.settle();
    this.ask(this.session(), Op.topicPut, newTopic(this, 'T', { queues }));
  }

  fill(count: number, queueId = 0): void {
    this.sent(this.session(), 'T', queueId, makeBatch({ count, idLow: this.#sent }));
    this.#sent += count;
  }

  /** @param keys a letter for each message */
  fillKeys(keys: string, queueId = 0): void {
    this.sent(
      this.session(),
      'T',
      queueId,
      makeBatch({ properties: [...keys].map((key) => [[Property.shardingKey, key]]) }),
    );
  }

  limitConcurrency(concurrency: number): void {
    this.ask(this.session(), Op.groupLimit, {
      group: 'g',
      limit: { topic: 'T', messages: 0, perMs: 1_000, concurrency, part: 0, parts: 1 },
    });
  }

  /** @returns undefined if the request still waits */
  async answer<T>(session: FakeSession, requestId: number): Promise<T> {
    for (let turn = 0; turn < TURNS && !session.answers.has(requestId); turn++) {
      this.replica.settle();
      await Promise.resolve();
    }
    return session.answers.get(requestId) as T;
  }

  /** @returns the request's id */
  beginPop(session: FakeSession, wanted: Partial<PopRequest> = {}, key?: RequestKey): number {
    const bounds = { maxMessages: 8, maxBytes: 1 << 20, invisibleMs: INVISIBLE_MS, waitMs: 0, maxAttempts: 100 };
    const request = { group: 'g', topic: 'T', queueId: -1, from: 'first', ordered: false, tagHashes: [] } as const;
    return this.request(session, Op.pop, { ...request, ...bounds, ...wanted }, undefined, key);
  }

  pop(session: FakeSession, wanted: Partial<PopRequest> = {}): Promise<PopResponse> {
    return this.answer(session, this.beginPop(session, wanted));
  }

  ack(session: FakeSession, popped: PopResponse, offsets = offsetsOf(popped)): void {
    const { queueId, checkpoint } = popped;
    this.ask(session, Op.popAck, {
      group: 'g',
      topic: 'T',
      receipts: offsets.map((offset) => ({ queueId, checkpoint, offset })),
    });
  }

  /** @returns the message under its new receipt */
  change(session: FakeSession, popped: PopResponse, offset: number, how: Partial<PopChangeRequest>): PopResponse {
    const named = { group: 'g', topic: 'T', queueId: popped.queueId, checkpoint: popped.checkpoint, offset };
    const { checkpoint } = this.ask(session, Op.popChange, { ...named, invisibleMs: INVISIBLE_MS, ...how });
    return { ...popped, checkpoint, baseOffset: offset, count: 1, acked: [] };
  }

  /** The process behind a session dies. */
  kill(session: FakeSession): void {
    session.closed = true;
    this.broker.closed(session);
  }

  /** The reason of each dead letter; empty if it has none. */
  async reasons(): Promise<string[]> {
    const count = this.machine.topics.named('%DLQ%g')?.queues[0]?.nextOffset ?? 0;
    const session = this.session();
    const id = this.request(session, Op.deadLetterMarks, { group: 'g', from: 0, to: count });
    const { reasons = [] } = await this.answer<ResponseBody<'deadLetterMarks'>>(session, id);
    return Array.from({ length: count }, (_, at) => reasons.find(({ offset }) => offset === at)?.reason ?? '');
  }

  pass(ms: number): void {
    this.replica.passTime(ms);
    this.clock.advance(ms);
  }
}

export function offsetsOf({ baseOffset, count, acked }: PopDelivery): number[] {
  const bits = Array.from({ length: count }, (_, bit) => bit);
  return bits.filter((bit) => (((acked[bit >>> 5] ?? 0) >>> (bit & 31)) & 1) === 0).map((bit) => baseOffset + bit);
}

/** The messages of an answer, each as `queue@offset`. */
export function placesOf(answer: PopResponse): string[] {
  return [answer, ...(answer.more ?? [])].flatMap((delivery) =>
    offsetsOf(delivery).map((offset) => `${delivery.queueId}@${offset}`),
  );
}
