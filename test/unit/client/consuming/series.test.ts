import { expect, test } from 'vitest';
import type { ClientCore } from '../../../../src/client/client-core.ts';
import { consumerSettings } from '../../../../src/client/consuming/consumer-settings.ts';
import { Fetcher, type FetcherEvents } from '../../../../src/client/consuming/fetcher.ts';
import { ProcessQueue } from '../../../../src/client/consuming/process-queue.ts';
import { ReceivedBatch } from '../../../../src/client/messages/message.ts';
import type { PullRequest } from '../../../../src/protocol/operations/pull.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';

const QUEUE = { topic: '%RETRY%g', brokerName: 'b', queueId: 0 };

test('a consumer asks for series', () => {
  const asked: PullRequest[] = [];
  const link = { ready: true, request: (_op: number, request: PullRequest) => asked.push(request) };
  const router = { leader: () => link, term: () => 1, onChange: () => () => true };
  const core = { io: { clock: new ManualClock() }, router } as unknown as ClientCore;
  const settings = consumerSettings({ group: 'g', topics: ['T'] });
  new Fetcher(core, settings, 'm', {} as FetcherEvents).add(new ProcessQueue(QUEUE, null, 1, 0));
  expect(asked).toMatchObject([{ series: true }]);
});

test('a series that goes beyond the end of its batch is refused', () => {
  const reference = { messageIndex: 1, attempts: 1, originTopic: 'T', originQueueId: 0, originOffset: 1 };
  const read = (count: number): ReceivedBatch =>
    new ReceivedBatch(makeBatch({ count: 4 }), QUEUE, 20, 1, { ...reference, count });
  expect(read(3).endOffset).toBe(23);
  expect(() => read(4)).toThrow('cannot read the batch at offset 20');
});
