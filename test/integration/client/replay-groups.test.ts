/** Which consumer groups get the copy of a replayed dead letter. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type DeadLetterChanges, NonRetryableError, type ReceivedMessage } from '../../../src/index.ts';
import { SecureBroker } from '../reader/secure-broker.ts';

const WAIT = { timeout: 30_000, interval: 20 };
const SLOW = { timeout: 120_000 };

let broker: SecureBroker;
let cases = 0;
beforeAll(async () => {
  broker = await SecureBroker.start();
}, SLOW.timeout);
afterAll(() => broker.stop());

interface Wish {
  readonly to?: 'own' | 'other';
  readonly ownGroupOnly?: boolean;
}

type Replay = (group: string, changes: DeadLetterChanges) => Promise<unknown>;

const lettersOf = (group: string) => broker.client.admin().deadLetters(group);

const WAYS: Record<string, Replay> = {
  'replay()': async (group, changes) =>
    lettersOf(group).replay(await lettersOf(group).get({ brokerName: 'a', offset: 0 }), changes),
  'replayAll()': (group, { ownGroupOnly, ...changes }) =>
    lettersOf(group).replayAll({ changes: () => changes, ...(ownGroupOnly !== undefined && { ownGroupOnly }) }),
  'dlq replay': async (group, { topic, ownGroupOnly }) => {
    const flags = topic === undefined ? [] : ['--to-topic', topic];
    if (ownGroupOnly !== undefined) flags.push(ownGroupOnly ? '--own-group-only' : '--all-groups');
    expect(await broker.cli('dlq', 'replay', group, 'a:0', ...flags)).toMatchObject({ exit: 0 });
  },
};

const WISHES: readonly (readonly [Wish, boolean])[] = [
  [{}, false],
  [{ to: 'own' }, false],
  [{ ownGroupOnly: false }, true],
  [{ to: 'other' }, true],
  [{ to: 'other', ownGroupOnly: true }, false],
];

const CASES = Object.keys(WAYS).flatMap((way) => WISHES.map(([wish, isForAll]) => [way, wish, isForAll] as const));

test.each(CASES)('%s with %o reaches other groups: %s', SLOW, async (way, { to, ...wish }, isForAll) => {
  const { client } = broker;
  const name = `case${cases++}`;
  const topics = { own: `${name}-own`, other: `${name}-other` };
  const reading = { topics: Object.values(topics), consumeFromWhere: 'first', ordered: true } as const;
  for (const topic of reading.topics) await client.admin().createTopic(topic, { queues: 1 });

  const mailed: string[] = [];
  const booked: string[] = [];
  const mail = (message: ReceivedMessage): void => {
    if (mailed.push(message.text()) === 1) throw new NonRetryableError('no address');
  };
  await using mails = client.consumer({ ...reading, group: name, handler: mail, onError: () => {} });
  await using billing = client.consumer({
    ...reading,
    group: `${name}-billing`,
    handler: (message) => void booked.push(message.text()),
  });
  await Promise.all([mails.start(), billing.start()]);
  await client.producer().send({ topic: topics.own, body: 'order' });
  await expect.poll(async () => [(await lettersOf(name).list()).letters.length, booked.length], WAIT).toEqual([1, 1]);

  await WAYS[way]?.(name, { ...wish, ...(to !== undefined && { topic: topics[to] }) });
  await client.producer().send({ topic: topics[to ?? 'own'], body: 'last' });

  await expect.poll(() => mailed, WAIT).toEqual(['order', 'order', 'last']);
  await expect.poll(() => booked, WAIT).toEqual(isForAll ? ['order', 'order', 'last'] : ['order', 'last']);
});

test('dlq replay refuses --all-groups with --own-group-only', async () => {
  const { exit, stderr } = await broker.cli('dlq', 'replay', 'g', '--all', '--all-groups', '--own-group-only');
  expect([exit, stderr]).toEqual([2, expect.stringContaining('--own-group-only')]);
});
