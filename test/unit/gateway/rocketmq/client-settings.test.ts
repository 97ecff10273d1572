import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import type { ClientCall } from '../../../../src/gateway/rocketmq/grpc/client-call.ts';
import { complete, MAX_DELIVERIES } from '../../../../src/gateway/rocketmq/grpc/client-settings.ts';
import {
  Language,
  type Settings,
  SettingsSchema,
} from '../../../../src/gateway/rocketmq/grpc/definition/rocketmq-v2_pb.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';

const ORDERED = new Map([
  ['steps', true],
  ['jobs', false],
]);
const cluster = {
  groupSettings: async (group: string) =>
    group === 'quick' ? { maxAttempts: 3, retryDelaysMs: [2_000, 6_000, 9_000] } : {},
  isOrdered: async (topic: string): Promise<boolean> => {
    const ordered = ORDERED.get(topic);
    if (ordered === undefined) throw new LedgerError('TOPIC_NOT_FOUND');
    return ordered;
  },
};

/** What a consumer of these topics receives. */
async function settingsFor(language: Language, version: string, ...topics: string[]): Promise<Settings> {
  const subscriptions = topics.map((name) => ({ topic: { name } }));
  const settings = create(SettingsSchema, {
    userAgent: { language, version },
    pubSub: { case: 'subscription', value: { subscriptions } },
  });
  await complete(settings, { cluster } as unknown as ClientCall);
  return settings;
}

/** Seconds before the second and before the last delivery. */
function waitsOf({ backoffPolicy }: Settings): unknown {
  expect(backoffPolicy?.maxAttempts).toBe(MAX_DELIVERIES);
  const strategy = backoffPolicy?.strategy;
  if (strategy?.case === 'customizedBackoff')
    return [strategy.value.next[0], strategy.value.next.at(-1)].map((wait) => Number(wait?.seconds));
  return strategy?.case === 'exponentialBackoff'
    ? [strategy.value.initial, strategy.value.max].map((wait) => Number(wait?.seconds))
    : null;
}

test('each client gets waits in the form that it understands', async () => {
  expect(waitsOf(await settingsFor(Language.JAVA, '5.0.8', 'jobs'))).toEqual([10, 7_200]);
  expect(waitsOf(await settingsFor(Language.JAVA, '1.0.8', 'steps'))).toEqual([3, 3]);
  expect(waitsOf(await settingsFor(Language.NODE_JS, '1.1.0', 'jobs'))).toEqual([10, 7_200]);
  // This release takes the seconds for milliseconds.
  expect(waitsOf(await settingsFor(Language.NODE_JS, '1.0.8', 'jobs'))).toEqual([10_000, 7_200_000]);
  expect(waitsOf(await settingsFor(Language.NODE_JS, '1.0.8', 'steps'))).toEqual([3_000, 3_000]);
});

test('a consumer of a fifo topic retries by the settings of its group', async () => {
  const policyOf = async (language: Language): Promise<unknown> => {
    const value = { group: { name: 'quick' }, subscriptions: [{ topic: { name: 'steps' } }] };
    const settings = create(SettingsSchema, {
      userAgent: { language, version: '5.0.8' },
      pubSub: { case: 'subscription', value },
    });
    await complete(settings, { cluster } as unknown as ClientCall);
    return settings.backoffPolicy;
  };
  const next = [2n, 6n, 9n].map((seconds) => ({ seconds }));
  expect(await policyOf(Language.JAVA)).toMatchObject({ maxAttempts: 3, strategy: { value: { next } } });
  const growing = { initial: { seconds: 2n }, max: { seconds: 9n }, multiplier: 3 };
  expect(await policyOf(Language.NODE_JS)).toMatchObject({ maxAttempts: 3, strategy: { value: growing } });
});

test('one ordered topic makes a consumer handle messages in order, and a deleted one does not matter', async () => {
  const isFifo = async (...topics: string[]): Promise<unknown> => {
    const { pubSub } = await settingsFor(Language.JAVA, '5.0.8', ...topics);
    return pubSub.case === 'subscription' && pubSub.value.fifo;
  };
  expect(
    await Promise.all([isFifo('jobs'), isFifo('jobs', 'steps'), isFifo('steps', 'deleted'), isFifo('deleted')]),
  ).toEqual([false, true, true, false]);
});
