import { expect, test } from 'vitest';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import type { SendRequest, SendResponse } from '../../../../src/protocol/operations/send.ts';
import { producerTo } from '../../../tools/support/fake-router.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

/** A leader behind a slow connection: frames are transferred one after another. */
class SlowLine {
  readonly ready = true;
  readonly hello = { sendWindowBytes: 1 << 24 };
  readonly #clock: ManualClock;
  readonly #bytesPerMs: number;
  readonly #latencyMs: number;
  #freeAtMs = 0;
  #offset = 0;

  constructor(clock: ManualClock, bytesPerMs: number, latencyMs = 0) {
    this.#clock = clock;
    this.#bytesPerMs = bytesPerMs;
    this.#latencyMs = latencyMs;
  }

  get bufferedBytes(): number {
    return Math.max(0, this.#freeAtMs - this.#clock.monotonicMs()) * this.#bytesPerMs;
  }

  request(
    _op: number,
    body: SendRequest,
    _deadline: unknown,
    answer: (error: LedgerError | null, body: SendResponse | null) => void,
    raw: Uint8Array,
  ): void {
    const nowMs = this.#clock.monotonicMs();
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs) + raw.length / this.#bytesPerMs;
    const tookMs = this.#freeAtMs - nowMs + this.#latencyMs;
    const results = body.parts.map(() => ({ error: 0, baseOffset: this.#offset++, logTimeMs: 1 }));
    this.#clock.setTimer(tookMs, () => answer(null, { results }));
  }
}

// If sending a full window takes longer than a response may, no response arrives in time from then on.
test('a producer that sends more than its line carries goes on at the speed of the line', async () => {
  const clock = new ManualClock();
  const producer = producerTo(clock, new Map([['a', new SlowLine(clock, 1_250)]]), { queues: 8 });
  const body = new Uint8Array(60_000);
  let stored = 0;
  let isOver = false;
  const loop = async (queueId: number): Promise<void> => {
    while (!isOver)
      await producer.send({ topic: 't', body, queue: { topic: 't', brokerName: 'a', queueId } }).then(
        () => stored++,
        () => undefined,
      );
  };
  for (let i = 0; i < 450; i++) void loop(i % 8);
  await clock.run(60_000);
  const before = stored;
  await clock.run(30_000);
  isOver = true;
  // The line carries 625 of them.
  expect(stored - before).toBeGreaterThan(400);
});

test('under a lasting peak, the surplus is refused before it is sent, and no outcome is unknown', async () => {
  const clock = new ManualClock();
  const producer = producerTo(clock, new Map([['a', new SlowLine(clock, 100)]]), { queues: 8 });
  const outcomes: string[] = [];
  // The line carries about 10 of them in a second.
  for (let tick = 0; tick < 900; tick++) {
    for (let i = 0; i < 4; i++)
      producer.send({ topic: 't', body: new Uint8Array(10_000), orderingKey: `${i}` }, (error) =>
        outcomes.push(error?.code ?? 'stored'),
      );
    await clock.run(100);
  }
  await clock.run(31_000);
  const { stored, ...failed } = Object.groupBy(outcomes, (outcome) => outcome);
  expect(Object.keys(failed)).toEqual(['RETRIES_EXHAUSTED']);
  expect(stored?.length).toBeGreaterThan(900);
});

test('a large message is fetched beside queues that keep the window full', async () => {
  const clock = new ManualClock();
  const producer = producerTo(clock, new Map([['a', new SlowLine(clock, 20_000)]]), { queues: 17 });
  const send = (queueId: number, bytes: number) =>
    producer.send({ topic: 't', body: new Uint8Array(bytes), queue: { topic: 't', brokerName: 'a', queueId } });
  let isOver = false;
  const loop = async (queueId: number): Promise<void> => {
    while (!isOver) await send(queueId, 200_000);
  };
  const loops = Array.from({ length: 300 }, (_, i) => loop(i % 16));
  await clock.run(2_000);
  let tookMs = Number.POSITIVE_INFINITY;
  const startMs = clock.monotonicMs();
  void send(16, 3_000_000).then(() => {
    tookMs = clock.monotonicMs() - startMs;
  });
  await clock.run(8_000);
  expect(tookMs).toBeLessThan(5_000);
  isOver = true;
  await clock.run(5_000);
  await Promise.all(loops);
});

// If the whole window of the broker is in use, each message waits behind 16 MiB.
test.each([
  { line: 'a slow line', bytesPerMs: 5_000, latencyMs: 2, maxWaitMs: 1_000 },
  { line: 'a fast line', bytesPerMs: 40_000, latencyMs: 2, maxWaitMs: 300 },
  { line: 'a distant broker', bytesPerMs: 40_000, latencyMs: 150, maxWaitMs: 750 },
])(
  'small messages wait little behind many large ones, and the line stays busy: $line',
  async ({ bytesPerMs, latencyMs, maxWaitMs }) => {
    const clock = new ManualClock();
    const producer = producerTo(clock, new Map([['a', new SlowLine(clock, bytesPerMs, latencyMs)]]), { queues: 9 });
    const send = (queueId: number, bytes: number) =>
      producer.send({ topic: 't', body: new Uint8Array(bytes), queue: { topic: 't', brokerName: 'a', queueId } });
    let isOver = false;
    let storedBytes = 0;
    const loop = async (queueId: number): Promise<void> => {
      while (!isOver) {
        await send(queueId, 100_000);
        storedBytes += 100_000;
      }
    };
    const loops = Array.from({ length: 300 }, (_, i) => loop(i % 8));
    await clock.run(6_000);
    storedBytes = 0;
    const waitsMs: number[] = [];
    for (let i = 0; i < 100; i++) {
      const sentMs = clock.monotonicMs();
      void send(8, 10).then(() => waitsMs.push(clock.monotonicMs() - sentMs));
      await clock.run(10);
    }
    const usedPart = storedBytes / (1_000 * bytesPerMs);
    await clock.run(1_000);
    expect(waitsMs).toHaveLength(100);
    expect(Math.max(...waitsMs)).toBeLessThan(maxWaitMs);
    expect(usedPart).toBeGreaterThan(0.95);
    isOver = true;
    await clock.run(10_000);
    await Promise.all(loops);
  },
);

// If one queue gets a whole burst, its messages wait for its in-flight window, while the other queues are idle.
test('a burst of large messages is spread over the queues', async () => {
  const clock = new ManualClock();
  const producer = producerTo(clock, new Map([['a', new SlowLine(clock, 40_000)]]), { queues: 8 });
  const queueIds: number[] = [];
  for (let i = 0; i < 160; i++) {
    void producer.send({ topic: 't', body: new Uint8Array(100_000) }).then(({ queueId }) => queueIds.push(queueId));
  }
  await clock.run(10_000);
  expect(queueIds).toHaveLength(160);
  for (let queueId = 0; queueId < 8; queueId++)
    expect(queueIds.filter((id) => id === queueId).length).toBeGreaterThan(10);
});
