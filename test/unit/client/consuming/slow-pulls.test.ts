import { expect, test } from 'vitest';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { consumerSettings } from '../../../../src/client/consuming/consumer-settings.ts';
import { Fetcher } from '../../../../src/client/consuming/fetcher.ts';
import { ProcessQueue } from '../../../../src/client/consuming/process-queue.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import type { PullRequest, PullResponse } from '../../../../src/protocol/operations/pull.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { SeededRandom } from '../../../tools/support/scripted-broker.ts';

const BATCH_MESSAGES = 16;
const BATCH = makeBatch({ count: BATCH_MESSAGES, bodyBytes: 1_000 });

/**
 * A leader with an endless backlog behind a slow connection: responses arrive one after another, including those that
 * timed out.
 */
class SlowLine {
  readonly ready = true;
  readonly #clock: ManualClock;
  readonly #bytesPerMs: number;
  #freeAtMs = 0;

  constructor(clock: ManualClock, bytesPerMs: number) {
    this.#clock = clock;
    this.#bytesPerMs = bytesPerMs;
  }

  request(
    _op: number,
    { offset, maxBytes }: PullRequest,
    timeoutMs: number,
    answer: (error: LedgerError | null, body: PullResponse | null, raw: Uint8Array) => void,
  ): void {
    const count = Math.max(1, Math.floor(maxBytes / BATCH.length));
    const nowMs = this.#clock.monotonicMs();
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs) + (count * BATCH.length) / this.#bytesPerMs;
    const tookMs = this.#freeAtMs - nowMs;
    if (tookMs > timeoutMs) {
      this.#clock.setTimer(timeoutMs, () => answer(new LedgerError('DEADLINE_EXCEEDED'), null, new Uint8Array(0)));
      return;
    }
    const batches = Array.from({ length: count }, (_, i) => {
      return { baseOffset: offset + i * BATCH_MESSAGES, logTimeMs: 1, position: 0, sizeBytes: BATCH.length };
    });
    const nextOffset = offset + count * BATCH_MESSAGES;
    this.#clock.setTimer(tookMs, () => {
      answer(null, { minOffset: 0, maxOffset: 1e9, nextOffset, batches }, Buffer.concat(batches.map(() => BATCH)));
    });
  }
}

// If the responses to all pulls together take longer than one response may, none arrives in time from then on.
test.each([
  [64, 1_250],
  [4, 50],
])(
  'a consumer of %i queues that are far behind reads at the speed of its line, %i bytes a ms',
  async (count, bytesPerMs) => {
    const clock = new ManualClock();
    const line = new SlowLine(clock, bytesPerMs);
    const router = {
      leader: () => line,
      replica: () => null,
      term: () => 1,
      suspect: () => {},
      onChange: () => () => true,
    };
    let taken = 0;
    const arrived = (queue: ProcessQueue): void => {
      for (const message of queue.take(queue.readyCount)) {
        taken += message.sizeBytes;
        queue.finish(message);
        fetcher.changed(queue);
      }
    };
    const events = { arrived, ownershipRefused: () => {}, endLost: () => {}, failed: () => {} };
    const core = { io: { clock, random: new SeededRandom() }, router } as unknown as ClientCore;
    const fetcher = new Fetcher(core, consumerSettings({ group: 'cg', topics: ['t'] }), 'm', events);
    for (let queueId = 0; queueId < count; queueId++)
      fetcher.add(new ProcessQueue({ topic: 't', brokerName: 'g', queueId }, null, 1, 0));
    await clock.run(90_000);
    fetcher.close();
    expect(taken).toBeGreaterThan(0.9 * 90_000 * bytesPerMs);
  },
);

// Half of an odd number of bytes is rejected by every broker, and the queue would stand still.
test('a pull asks for a whole number of bytes after an answer was lost', async () => {
  const clock = new ManualClock();
  const asked: number[] = [];
  const request = (
    _op: number,
    { maxBytes }: PullRequest,
    _timeoutMs: number,
    answer: (...lost: readonly unknown[]) => void,
  ): void => {
    asked.push(maxBytes);
    if (asked.length === 1)
      clock.setTimer(1, () => answer(new LedgerError('CONNECTION_LOST'), null, new Uint8Array(0)));
  };
  const link = { ready: true, request };
  const router = {
    leader: () => link,
    replica: () => null,
    term: () => 1,
    suspect: () => {},
    onChange: () => () => true,
  };
  const events = { arrived: () => {}, ownershipRefused: () => {}, endLost: () => {}, failed: () => {} };
  const core = { io: { clock, random: new SeededRandom() }, router } as unknown as ClientCore;
  const fetcher = new Fetcher(
    core,
    consumerSettings({ group: 'cg', topics: ['t'], prefetchBytesPerQueue: 50_001 }),
    'm',
    events,
  );
  fetcher.add(new ProcessQueue({ topic: 't', brokerName: 'g', queueId: 0 }, null, 1, 0));
  await clock.run(1_000);
  fetcher.close();
  expect(asked).toEqual([50_001, 25_000]);
});
