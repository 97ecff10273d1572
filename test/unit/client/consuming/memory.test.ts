import { describe, expect, test } from 'vitest';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { consumerSettings } from '../../../../src/client/consuming/consumer-settings.ts';
import { Fetcher } from '../../../../src/client/consuming/fetcher.ts';
import { ProcessQueue } from '../../../../src/client/consuming/process-queue.ts';
import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
import type { ConsumerOptions } from '../../../../src/client/options.ts';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import type { PullRequest, PullResponse } from '../../../../src/protocol/operations/pull.ts';
import type { PulledBatch } from '../../../../src/protocol/pulled-batch.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { SeededRandom } from '../../../tools/support/scripted-broker.ts';

const KIB = 1024;
const origin = { attempts: 1, originTopic: 't', originQueueId: 0 };

/** The response to a pull of a topic that has more messages than any client can take. */
type Backlog = (offset: number, maxBytes: number) => { readonly batches: PulledBatch[]; readonly raw: Uint8Array };

/** As many whole batches as were asked for, one at least. */
const whole =
  (count: number, bodyBytes: number): Backlog =>
  (offset, maxBytes) => {
    const batch = makeBatch({ count, bodyBytes });
    const places = Array.from(
      { length: Math.max(1, Math.floor(maxBytes / batch.length)) },
      (_, i) => offset + i * count,
    );
    const batches = places.map((baseOffset) => ({ baseOffset, logTimeMs: 1, position: 0, sizeBytes: batch.length }));
    return { batches, raw: Buffer.concat(places.map(() => batch)) };
  };

/** Brokers of the first release return the whole batch for each message that is delivered again. */
const retried =
  (count: number, bodyBytes: number): Backlog =>
  (offset, maxBytes) => {
    const { batches, raw } = whole(count, bodyBytes)(0, maxBytes);
    const placed = batches.map((batch, i) => {
      const messageIndex = (offset + i) % count;
      return { ...batch, baseOffset: offset + i, reference: { ...origin, messageIndex, originOffset: offset + i } };
    });
    return { batches: placed, raw };
  };

function bench(options: Partial<ConsumerOptions>, backlogs: Readonly<Record<string, Backlog>>) {
  const clock = new ManualClock();
  const request = (_op: number, { topic, offset, maxBytes }: PullRequest, _timeoutMs: number, answer: Answer): void => {
    const { batches, raw } = (backlogs[topic] as Backlog)(offset, maxBytes);
    const count = batches.length === 0 ? 0 : (batches.at(-1) as PulledBatch).baseOffset - offset;
    clock.setTimer(1, () => answer(null, { minOffset: 0, maxOffset: 1e9, nextOffset: offset + count, batches }, raw));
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
  const fetcher = new Fetcher(core, consumerSettings({ group: 'g', topics: ['t'], ...options }), 'm', events);
  const queue = (topic: string, queueId = 0): ProcessQueue => {
    const made = new ProcessQueue({ topic, brokerName: 'b', queueId }, null, 1, 0);
    fetcher.add(made);
    return made;
  };
  return { clock, fetcher, queue };
}
type Answer = (error: LedgerError | null, body: PullResponse, raw: Uint8Array) => void;

/** Size of all buffers that the messages keep in memory. */
function memoryOf(messages: readonly ReceivedMessage[]): number {
  const buffers = new Set(messages.map(({ bodyView }) => bodyView.buffer));
  return [...buffers].reduce((sum, { byteLength }) => sum + byteLength, 0);
}

describe('memory of a consumer', () => {
  test('a message that comes again alone does not keep the batch that it was sent in', async () => {
    const { clock, fetcher, queue } = bench({ prefetchBytesPerQueue: 512 * KIB }, { t: retried(100, KIB) });
    const held = queue('t');
    await clock.run(2_000);
    const messages = held.take(10_000);
    expect(messages.length).toBeGreaterThan(300);
    expect(memoryOf(messages)).toBeLessThan(1.2 * 512 * KIB);
    expect(fetcher.heldBytes).toBeLessThan(1.2 * 512 * KIB);
    fetcher.close();
  });

  test('one message of each answer that is not done keeps no more than itself, and the others free capacity', async () => {
    const { clock, fetcher, queue } = bench(
      { prefetchBytesPerQueue: 1024 * KIB, prefetchMessagesPerQueue: 1e6 },
      { t: whole(64, KIB) },
    );
    const held = queue('t');
    const stuck: ReceivedMessage[] = [];
    let done = 0;
    for (let round = 0; round < 200; round++) {
      await clock.run(5);
      for (const message of held.take(10_000)) {
        if (message.offset % 64 === 0) stuck.push(message);
        else {
          held.finish(message);
          done++;
        }
      }
      fetcher.changed(held);
    }
    // Without copies the bound is reached after 1 MiB.
    expect(done).toBeGreaterThan(10_000);
    expect(memoryOf(stuck)).toBeLessThan(2 * 1024 * KIB);
    expect(held.doneOffset).toBe(0);
    for (const message of stuck) held.finish(message);
    fetcher.changed(held);
    expect([held.heldBytes, held.undoneMessages, fetcher.heldMessages]).toEqual([0, 0, 0]);
    fetcher.close();
  });

  test('a topic that holds all that is shared does not stop another one', async () => {
    const bounds = { prefetchBytes: 8 * 1024 * KIB, prefetchBytesPerQueue: 2 * 1024 * KIB };
    const { clock, fetcher, queue } = bench(bounds, { slow: whole(1, 512 * KIB), quick: whole(10, 100) });
    for (let queueId = 0; queueId < 12; queueId++) queue('slow', queueId);
    await clock.run(1_000);
    const quick = queue('quick');
    let done = 0;
    for (let round = 0; round < 100; round++) {
      await clock.run(10);
      for (const message of quick.take(100)) {
        quick.finish(message);
        done++;
      }
      fetcher.changed(quick);
    }
    expect(done).toBeGreaterThan(1_000);
    // Each queue may exceed the bound by one response.
    expect(fetcher.heldBytes).toBeLessThan(bounds.prefetchBytes + 13 * 512 * KIB);
    fetcher.close();
  });
});
