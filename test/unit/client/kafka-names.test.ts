import { expect, test } from 'vitest';
import { CLIENT_OPTIONS } from '../../../src/client/options/client-fields.ts';
import { CONSUMER_OPTIONS } from '../../../src/client/options/consumer-fields.ts';
import { PRODUCER_OPTIONS } from '../../../src/client/options/producer-fields.ts';
import { checkFields } from '../../../src/client/producing/message-checks.ts';

test.each([
  [{ key: 'o-1', value: 'paid' }, 'orderingKey'],
  [{ messages: [{ value: 'paid' }] }, 'producer.sendMany('],
  [{ timestamp: '1' }, 'properties'],
  [{ acks: -1 }, 'the option replication'],
])("the error for Kafka's message %j names %s", (fields, remedy) => {
  expect(() => checkFields({ topic: 'orders', ...fields } as never)).toThrow(`no such field; use ${remedy}`);
});

test.each([
  ['sasl', 'credentials', CLIENT_OPTIONS],
  ['acks', 'replication', PRODUCER_OPTIONS],
  ['createPartitioner', 'messageQueueSelector', PRODUCER_OPTIONS],
  ['partitionsConsumedConcurrently', 'concurrency, with ordered: true', CONSUMER_OPTIONS],
  ['autoCommit', 'client.pullConsumer()', CONSUMER_OPTIONS],
])("the error for Kafka's option %s names %s", (name, remedy, options) => {
  expect(() => options.read({ [name]: 1 })).toThrow(`no such field; use ${remedy}`);
});
