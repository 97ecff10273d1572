import { expect, test } from 'vitest';
import { Op, type RequestBody } from '../../../../../src/protocol/operations.ts';
import type { TopicRecord } from '../../../../../src/routing/records.ts';
import { SecuredBroker } from '../../../../tools/support/broker/secured.ts';

const place = (brokerName: string) => ({ brokerName, queues: 1 });
const HERE = place('broker-a');
const THERE = place('broker-b');

type Put = Pick<TopicRecord, 'incarnation' | 'version' | 'placement'> & { readonly replaces?: number };
const COMMON = { perm: 6, messageType: 'normal', replication: 2, deleted: false } as const;
const requestOf = ({ incarnation, ...rest }: Put): RequestBody<'topicPut'> => ({
  ...COMMON,
  topic: 'orders',
  topicId: incarnation,
  ...rest,
});

/**
 * Sends a record as a user with these permissions.
 * @param heard the topic by gossip
 * @param here whether this group has it, too
 */
function put(permissions: readonly string[], heard: Put | null, here: boolean, sent: Put): unknown {
  const broker = new SecuredBroker();
  const { harness } = broker;
  if (heard !== null && here) harness.ask(harness.session('admin'), Op.topicPut, requestOf(heard));
  if (heard !== null) harness.routing.publishTopic({ ...COMMON, name: 'orders', ...heard }, 1);
  broker.put('u', permissions);
  return harness.ask(harness.session('u'), Op.topicPut, requestOf(sent));
}

const SHARED = { incarnation: 7, version: 1, placement: [HERE, THERE] };
const FOREIGN = { incarnation: 7, version: 1, placement: [THERE] };

test.each([
  [
    'drops the only group that has the topic',
    'Create',
    FOREIGN,
    false,
    { incarnation: 7, version: 2, placement: [HERE] },
    'NO_PERMISSION',
  ],
  // Placed here, because a group without a leader would refuse it for another reason.
  [
    'takes the place of another topic',
    'Create',
    { ...FOREIGN, placement: [HERE] },
    false,
    { incarnation: 3, version: 1, placement: [HERE] },
    'TOPIC_CONFLICT',
  ],
  [
    'is a later version of an unknown topic',
    'Create',
    null,
    false,
    { incarnation: 7, version: 2, placement: [HERE] },
    'NO_PERMISSION',
  ],
  [
    'drops one of two groups',
    'Update',
    SHARED,
    true,
    { incarnation: 7, version: 2, placement: [HERE] },
    'NO_PERMISSION',
  ],
  [
    'merges two topics',
    'Update',
    SHARED,
    true,
    { ...SHARED, incarnation: 3, version: 2, replaces: 7 },
    'NO_PERMISSION',
  ],
  ['drops this group', 'Update', SHARED, true, { incarnation: 7, version: 2, placement: [THERE] }, 'NO_PERMISSION'],
] as const)('a record needs Delete as well if it %s', (_, action, heard, here, sent, refusal) => {
  expect(put([`${action} Topic:*`], heard, here, sent)).toBe(refusal);
  expect(put([`${action},Delete Topic:*`], heard, here, sent)).toEqual({ replication: 2 });
});

test('a user who may not create a topic is told so, also if another group has one of the name', () => {
  expect(put(['Delete Topic:*'], FOREIGN, false, { incarnation: 3, version: 1, placement: [HERE] })).toBe(
    'NO_PERMISSION',
  );
});

test.each([
  ['Create', 'a new topic in two groups', null, false, SHARED],
  ['Create', 'a topic that another group has got already', SHARED, false, SHARED],
  ['Create', 'a topic that gets queues here', FOREIGN, false, { ...SHARED, version: 2 }],
  ['Update', 'more queues', SHARED, true, { ...SHARED, version: 2, placement: [{ ...HERE, queues: 4 }, THERE] }],
] as const)('%s suffices for %s', (action, _, heard, here, sent) => {
  expect(put([`${action} Topic:*`], heard, here, sent)).toEqual({ replication: 2 });
});
