/**
 * A consumer with 25,000 queues of a topic with a long name, or with more than 65,536 queues, never got them. Its
 * client took the assignment for a malformed frame and closed the connection, with all requests on it, after every
 * join. The user saw only CONNECTION_LOST. The limits for lists and headers of requests also applied to frames from the
 * broker, whose state can be larger.
 */
import { expect, test } from 'vitest';
import { MAX_MEMBER_NAME_CHARACTERS, StateLimits } from '../../../../src/broker/limits.ts';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { CLIENT_DEFAULTS } from '../../../../src/client/options.ts';
import { decodeBrokerFrame, encodePush } from '../../../../src/protocol/frame.ts';
import { MAX_GROUP_CHARACTERS, MAX_TOPIC_CHARACTERS } from '../../../../src/protocol/names.ts';
import type { Assignment } from '../../../../src/protocol/operations/groups.ts';
import { PushKind } from '../../../../src/protocol/operations.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

const PATIENCE_MS = 60_000;

test('a consumer gets as many queues as a broker group can have, and the group can be described', {
  timeout: PATIENCE_MS,
}, async () => {
  await using broker = await OneBroker.start(() => ({}));
  await using client = new LedgerClient({
    endpoints: broker.endpoint,
    requestTimeoutMs: PATIENCE_MS,
    keepAliveMs: PATIENCE_MS,
  });
  const topics = ['a', 'b'].map((letter) => letter.repeat(MAX_TOPIC_CHARACTERS));
  for (const topic of topics) await client.admin().createTopic(topic, { queues: StateLimits.maxQueues / 2 });
  const failure = Promise.withResolvers<never>();
  const consumer = client.consumer({
    group: 'g',
    topics,
    sessionTimeoutMs: PATIENCE_MS,
    handler: () => {},
    onError: failure.reject,
  });
  // A pull for each queue would take most of the test's time.
  consumer.pause();
  await Promise.race([consumer.start(), failure.promise]);
  expect(consumer.assignment.length).toBe(StateLimits.maxQueues);
  const [description] = await client.admin().describeGroup('g');
  expect(description?.queues.length).toBe(StateLimits.maxQueues);
  const { queues } = await client.admin().backlog('g', '', PATIENCE_MS);
  expect(queues.length).toBe(StateLimits.maxQueues);
});

test('the largest assignment fits into the frame that a client accepts by default', () => {
  const queue = { topic: 't'.repeat(MAX_TOPIC_CHARACTERS), queueId: 0xffff };
  const owned = {
    ...queue,
    committedOffset: Number.MAX_SAFE_INTEGER,
    epoch: Number.MAX_SAFE_INTEGER,
    silentOwners: 2 ** 32 - 1,
  };
  // The queue of the retry topic comes on top of the limit.
  const count = StateLimits.maxQueues + 1;
  const frame = encodePush(PushKind.assignment, {
    group: 'g'.repeat(MAX_GROUP_CHARACTERS),
    member: '€'.repeat(MAX_MEMBER_NAME_CHARACTERS),
    epoch: Number.MAX_SAFE_INTEGER,
    queues: new Array(count).fill(owned),
    revoking: new Array(count).fill(queue),
  });
  expect(frame.length).toBeLessThan(CLIENT_DEFAULTS.maxFrameBytes);
  const { queues, revoking } = (decodeBrokerFrame(frame, () => undefined) as { push: { body: Assignment } }).push.body;
  expect([queues.length, revoking.length]).toEqual([count, count]);
});
