import { describe, expect, test } from 'vitest';
import type { ProducerOptions } from '../../../../src/client/options.ts';
import { ERRORS, type LedgerError } from '../../../../src/protocol/errors.ts';
import type { SendRequest, SendResponse } from '../../../../src/protocol/operations/send.ts';
import { producerTo } from '../../../tools/support/fake-router.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

/** A leader that takes `perSecond` messages a second, and says how long to wait. */
class MeteredLeader {
  readonly ready = true;
  readonly hello = { sendWindowBytes: 1 << 24 };
  readonly bufferedBytes = 0;
  readonly #clock: ManualClock;
  readonly #perSecond: number;
  #freeAtMs = 0;
  stored = 0;
  refusedFrames = 0;
  frames = 0;
  batches = 0;

  constructor(clock: ManualClock, perSecond: number) {
    this.#clock = clock;
    this.#perSecond = perSecond;
  }

  request(
    _op: number,
    body: SendRequest,
    _deadlineMs: number,
    answer: (error: null, body: SendResponse) => void,
  ): void {
    this.frames++;
    this.batches += body.parts.length;
    const nowMs = this.#clock.monotonicMs();
    const results = body.parts.map(() => {
      if (nowMs < this.#freeAtMs)
        return { error: ERRORS.QUOTA_EXCEEDED.number, baseOffset: -1, logTimeMs: this.#freeAtMs - nowMs };
      this.#freeAtMs = nowMs + 1_000 / this.#perSecond;
      this.stored++;
      return { error: 0, baseOffset: this.stored - 1, logTimeMs: 1 };
    });
    if (results.some(({ error }) => error !== 0)) this.refusedFrames++;
    this.#clock.setTimer(1, () => answer(null, { results }));
  }
}

function world(perSecond: number, options: ProducerOptions = {}) {
  const clock = new ManualClock();
  const metered = new MeteredLeader(clock, perSecond);
  const other = new MeteredLeader(clock, 1_000);
  const leaders = new Map([
    ['a', metered],
    ['b', other],
  ]);
  const producer = producerTo(clock, leaders, { suspect: () => expect.fail('a quota is no wrong route') }, options);
  const queue = { topic: 't', brokerName: 'a', queueId: 0 };
  return { clock, producer, metered, other, queue };
}

describe('a producer above its quota', () => {
  test('waits as long as the broker asks and goes on in order; no retry is used up, nothing goes to another broker group', async () => {
    const { clock, producer, metered, other, queue } = world(10, { retryTimesWhenSendFailed: 0, maxBatchMessages: 1 });
    const offsets: (number | null)[] = [];
    const all = Array.from({ length: 30 }, (_, i) =>
      producer.send({ topic: 't', body: `m${i}`, queue }).then(({ offset }) => offsets.push(offset)),
    );
    await clock.run(2_000);
    // A tenth of a second for each message, plus some jitter.
    expect(metered.stored).toBeGreaterThanOrEqual(15);
    expect(metered.stored).toBeLessThanOrEqual(21);
    await clock.run(3_000);
    await Promise.all(all);
    expect(offsets).toEqual(Array.from({ length: 30 }, (_, i) => i));
    expect(other.frames).toBe(0);
  });

  test('it asks with one batch at a time: what is refused was sent for nothing', async () => {
    const { clock, producer, metered, queue } = world(10, { maxBatchMessages: 1, maxInFlightBatchesPerQueue: 8 });
    const all = Array.from({ length: 40 }, () => producer.send({ topic: 't', body: 'x', queue }));
    await clock.run(8_000);
    await Promise.all(all);
    // At most one batch is rejected for each one that is stored, plus the first window, sent before the limit was
    // known.
    expect(metered.batches).toBeLessThanOrEqual(2 * 40 + 8);
  });

  test('at the delivery deadline the error says why, and that nothing was stored', async () => {
    const { clock, producer, queue } = world(0.1, { deliveryTimeoutMs: 2_000 });
    const first = producer.send({ topic: 't', body: 'first', queue });
    await clock.run(10);
    await first;
    const failure = producer.send({ topic: 't', body: 'late', queue }).catch((error: unknown) => error);
    await clock.run(3_000);
    const error = (await failure) as LedgerError;
    expect(error.code).toBe('RETRIES_EXHAUSTED');
    expect(error.causes.map(({ code }) => code)).toContain('QUOTA_EXCEEDED');
    expect(error.causes[0]?.retryAfterMs).toBeGreaterThan(9_000);
    expect(error.causes[0]?.retry).toBe('same');
  });
});

test('with maxQuotaWaitMs, the sends that a quota would delay for longer fail in that time, and later ones succeed', async () => {
  const { clock, producer, metered, queue } = world(1, { maxQuotaWaitMs: 2_500, maxBatchMessages: 1 });
  const ends: string[] = [];
  const send = () =>
    producer.send({ topic: 't', body: 'm', queue }).then(
      () => ends.push('stored'),
      ({ code }: LedgerError) => ends.push(code),
    );
  for (let count = 0; count < 20; count++) void send();
  await clock.run(2_500);
  expect(ends).toEqual([...Array(3).fill('stored'), ...Array(17).fill('QUOTA_EXCEEDED')]);

  void send();
  await clock.run(30_000);
  expect([ends.at(-1), metered.stored]).toEqual(['stored', 4]);
});
