import * as fc from 'fast-check';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { QueueState } from '../../../../../src/broker/admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../../../src/broker/context.ts';
import { DEFAULT_BROKER_LIMITS } from '../../../../../src/broker/limits.ts';
import { Reader } from '../../../../../src/broker/streams/pull/reader.ts';
import { Slicer } from '../../../../../src/broker/streams/pull/slices.ts';
import { PopBroker } from '../../../../tools/support/pop-broker.ts';

const PLACES = [
  ['memory', 0],
  ['files', Number.POSITIVE_INFINITY],
] as const;

test.each(PLACES)('a full pop of single messages in %s is one read, which examines no batch', async (_, hotFrom) => {
  const broker = new PopBroker();
  for (let i = 0; i < 1_030; i++) broker.fill(1);
  broker.replica.hotFrom = hotFrom;
  const [reads, slices] = [vi.spyOn(Reader.prototype, 'read'), vi.spyOn(Slicer.prototype, 'of')];
  onTestFinished(() => void vi.restoreAllMocks());
  expect((await broker.pop(broker.session(), { maxMessages: 1_024 })).batches).toHaveLength(1_024);
  expect([reads.mock.calls.length, slices.mock.calls.length]).toEqual([1, 0]);
});

test.each(PLACES)('any range in %s gives the same as a read that names each message', async (_, hotFrom) => {
  const broker = new PopBroker();
  for (const count of [1, 1, 3, 1, 1, 1, 8, 1, 2, 1]) broker.fill(count);
  broker.replica.hotFrom = hotFrom;
  const { replica, machine: state } = broker;
  const metrics = { coldReadBytes: () => undefined };
  const reader = new Reader({ limits: DEFAULT_BROKER_LIMITS, replica, state, metrics } as unknown as BrokerContext);
  const queue = broker.machine.topics.queue(1, 0) as QueueState;
  const only = Array.from({ length: queue.nextOffset }, (_, offset) => offset);
  const some = fc.integer({ min: 1, max: 22 });
  await fc.assert(
    fc.asyncProperty(
      fc.nat(20),
      some,
      some,
      fc.nat(3_000),
      fc.constantFrom(1, 4),
      fc.boolean(),
      async (offset, length, maxMessages, maxBytes, maxExcess, sharesReads) => {
        const bounds = { offset, endOffset: offset + length, maxMessages, maxBytes, maxExcess, sharesReads };
        const range = { ...bounds, tagHashes: [], sql: null, session: broker.session() };
        expect(await reader.read(queue, range)).toEqual(await reader.read(queue, { ...range, only }));
      },
    ),
  );
});
