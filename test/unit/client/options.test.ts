import { describe, expect, test } from 'vitest';
import { consumerSettings } from '../../../src/client/consuming/consumer-settings.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import { CLIENT_DEFAULTS, CONSUMER_DEFAULTS, PRODUCER_DEFAULTS } from '../../../src/client/options.ts';
import { POP_CONSUMER_DEFAULTS } from '../../../src/client/pop/pop-settings.ts';
import { MESSAGE } from '../../../src/client/producing/message-checks.ts';
import { producerSettings } from '../../../src/client/producing/producer-settings.ts';
import { ScriptedGroup } from '../../tools/support/scripted-broker.ts';

/** Options as a program forwards them that did not receive them itself: all are undefined. */
const undefinedOf = (defaults: object): object =>
  Object.fromEntries(Object.keys(defaults).map((name) => [name, undefined]));
const CONSUMER = { group: 'g', topics: ['t'] };

describe('options', () => {
  test('one that is undefined was left out: its default counts', async () => {
    expect(producerSettings(undefinedOf(PRODUCER_DEFAULTS))).toEqual(producerSettings({}));
    const comparable = (given: object): string => JSON.stringify(consumerSettings({ ...CONSUMER, ...given }));
    expect(comparable(undefinedOf(CONSUMER_DEFAULTS))).toBe(comparable({}));
    const group = new ScriptedGroup();
    const client = group.client(undefinedOf(CLIENT_DEFAULTS));
    client.popConsumer({ group: 'g', topic: 't', ...undefinedOf(POP_CONSUMER_DEFAULTS) });
    const sent = client.producer().send({ topic: 't', body: 'x' });
    await group.clock.run(100);
    expect((await sent).offset).toBe(0);
  });

  test('endpoints that are missing, as from an environment that does not name them, are reported', () => {
    for (const endpoints of [undefined, '', []])
      expect(() => new LedgerClient({ endpoints: endpoints as never })).toThrow('BAD_REQUEST: no endpoint is given');
  });

  test.each([
    { requestTimeoutMs: 0 },
    { requestTimeoutMs: Number.NaN },
    { keepAliveMs: -1 },
    { routeRefreshMs: 0 },
    // The client would reconnect again and again without a pause.
    { reconnectBackoffBaseMs: 0 },
    { reconnectBackoffFactor: 0.5 },
    { reconnectBackoffCapMs: Number.POSITIVE_INFINITY },
    { maxFrameBytes: 0 },
  ])('a client refuses %o', (options) => {
    expect(() => new LedgerClient({ endpoints: 'ws://a:1', ...options })).toThrow(
      `BAD_REQUEST: ${Object.keys(options)[0]}`,
    );
  });

  test.each([
    // Every send would time out before its response.
    { sendTimeoutMs: 0 },
    { deliveryTimeoutMs: 0 },
    { deliveryTimeoutMs: Number.NaN },
    { lingerMs: -1 },
    { retryBackoffBaseMs: Number.NaN },
    { retryBackoffFactor: 0 },
    { retryBackoffCapMs: -1 },
    { retryTimesWhenSendFailed: -1 },
    { maxWaitingSends: Number.NaN },
    // An unknown value would fall back to the topic's minimum, which is less than requested.
    { replication: 'Quorum' as never },
  ])('a producer refuses %o', (options) => {
    expect(() => producerSettings(options)).toThrow(`BAD_REQUEST: ${Object.keys(options)[0]}`);
  });

  test.each([
    { pullWaitMs: -1 },
    { pullBatchSize: 0 },
    { pullBatchBytes: 0 },
    // Nothing would ever be pulled.
    { prefetchMessages: 0 },
    { prefetchBytesPerQueue: 0 },
    { commitIntervalMs: 0 },
    { heartbeatIntervalMs: 0 },
    { sessionTimeoutMs: Number.NaN },
    { releaseTimeoutMs: -1 },
    { slowHandlerMs: -1 },
    { persistConsumerOffsetIntervalMs: 0 },
    { maxMessagesPerSecond: -1 },
    { maxMessagesPerSecond: Number.POSITIVE_INFINITY },
  ])('a consumer refuses %o', (options) => {
    expect(() => consumerSettings({ ...CONSUMER, ...options })).toThrow(`BAD_REQUEST: ${Object.keys(options)[0]}`);
  });
});

test('options of BullMQ that are set elsewhere here say where', () => {
  expect(() => consumerSettings({ ...CONSUMER, ...({ limiter: { max: 1 } } as object) })).toThrow(
    'use admin.limitGroup()',
  );
  expect(() => MESSAGE.read({ topic: 't', body: '', attempts: 3 })).toThrow(
    'use the option maxAttempts of the consumer',
  );
});
