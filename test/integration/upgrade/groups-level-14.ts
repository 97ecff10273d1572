/** What the directories of two broker groups have from feature level 14 on. */
import { spawnSync } from 'node:child_process';
import { expect } from 'vitest';
import type { LedgerClient } from '../../../src/index.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { drain, until } from '../e2e/test-cluster.ts';
import { type PinnedBuild, TODAYS_PROGRAM } from './builds.ts';
import { DELAY_MS, SEALED_KEYS } from './groups-content.ts';
import { OneReplica } from './one-replica.ts';
import { storedCommands, storedState } from './stored-state.ts';
import type { TwoGroups } from './two-groups.ts';

/** Runs a command of the release against the cluster. */
type Operate = (...args: string[]) => unknown;

/** It was down when an operator removed it. */
const GIVEN_UP = 'c';
/** It has grown from `a` into `b`, after each key had got a message with a deduplication key, and a delayed one. */
const GROWN = 'reminders';
/** A job queue that has moved from `a` to `b`, after an extra run of its schedule. */
const SCHEDULED = 'reports';
const SCHEDULE = 'leap-day';
const TIMEOUT_MS = 90_000;

const onceFor = (orderingKey: string) =>
  ({ topic: GROWN, body: 'once', orderingKey, dedupKey: orderingKey, dedupWindowMs: 7 * 86_400_000 }) as const;

/** Starts the third broker group with an empty directory. */
async function startThird(groups: TwoGroups, program: string): Promise<OneReplica> {
  const seeds = groups.endpoints.map((endpoint) => new URL(endpoint).host).join();
  const third = await OneReplica.make(['--broker-name', GIVEN_UP, '--seeds', seeds]);
  await third.start(program, groups.env).catch(async (error: unknown) => {
    await third[Symbol.asyncDispose]();
    throw error;
  });
  return third;
}

export async function giveUpGroup(groups: TwoGroups, { program }: PinnedBuild): Promise<void> {
  const succeeds = (...args: string[]): boolean =>
    spawnSync(process.execPath, [program, ...args, '--endpoint', groups.a.endpoint]).status === 0;

  await using third = await startThird(groups, program);
  await until(
    'the third group has a topic',
    () => succeeds('topic', 'create', 'lost', '--group', GIVEN_UP),
    TIMEOUT_MS,
  );
  await third.kill();
  await until('the third group is given up', () => succeeds('cluster', 'remove', GIVEN_UP, '--force'), TIMEOUT_MS);
}

export async function moveKeys(client: LedgerClient, operate: Operate): Promise<void> {
  operate('topic', 'create', GROWN, '--group', 'a', '--queues', '1');
  for (const orderingKey of SEALED_KEYS) {
    await client.producer().send(onceFor(orderingKey));
    await client.producer().send({ topic: GROWN, body: 'delayed', orderingKey, delayMs: DELAY_MS });
  }
  operate('topic', 'update', GROWN, '--group', 'b', '--queues', '1');
}

export async function moveSchedule(client: LedgerClient, operate: Operate): Promise<void> {
  const admin = client.admin();
  operate('topic', 'create', SCHEDULED, '--group', 'a', '--queues', '1');
  await client.jobs(SCHEDULED).register();
  await admin.setSchedule(SCHEDULE, { cron: '0 5 29 2 *', message: { topic: SCHEDULED, body: 'report' } });
  await admin.runSchedule(SCHEDULED, SCHEDULE);
  await until('the extra run is stored', async () => (await admin.lag(SCHEDULED)) === 1);
  operate('topic', 'move', SCHEDULED, '--to', 'b');
}

/** Without these, the other checks could pass on the commands and tables of earlier levels. */
export async function expectLevel14In(groups: TwoGroups): Promise<void> {
  expect([...(await storedCommands(groups.a.dataDir))]).toEqual(
    expect.arrayContaining(['groupGiveUp', 'keyMoveArm', 'keyMoveSettle']),
  );
  expect(await storedCommands(groups.b.dataDir)).toContain('scheduleAdoptWithRuns');

  const a = await storedState(groups.a.dataDir);
  const b = await storedState(groups.b.dataDir);
  expect([a, b].map(({ givenUp }) => givenUp.has(GIVEN_UP))).toEqual([true, true]);
  expect(a.keyMoves.formerLayouts(a.topics.named(GROWN)?.id as number)).toEqual([[{ brokerName: 'a', queues: 1 }]]);
  expect(b.moves.formerHomes.get(b.topics.named(GROWN)?.id as number)?.has('a')).toBe(true);
  expect(b.schedules.get(b.topics.named(SCHEDULED)?.id as number, SCHEDULE)?.recentRuns).toHaveLength(1);
}

export async function checkLevel14(client: LedgerClient, groups: TwoGroups): Promise<void> {
  // Only `a` has the deduplication keys, so `b` must ask it about the ordering keys that have moved.
  for (const orderingKey of SEALED_KEYS)
    expect(await client.producer().send(onceFor(orderingKey))).toMatchObject({ duplicate: true });
  expect(await client.admin().schedule(SCHEDULED, SCHEDULE)).toMatchObject({ brokerName: 'b', state: 'active' });

  await using _third = await startThird(groups, TODAYS_PROGRAM);
  const findings = async (): Promise<string> =>
    (await cli(['cluster', 'check', '--json', '--endpoint', groups.a.endpoint])).stdout;
  await expect.poll(findings).toContain('givenUpGroupRuns');
  await client.admin().createTopic('later');
  expect(await client.admin().topics(['later'])).toMatchObject(
    ['a', 'b'].map(() => ({ placement: [{ brokerName: 'a' }, { brokerName: 'b' }] })),
  );
}

/** Call it when the delayed messages are due. Each must arrive once, in the queue that its key has now. */
export async function expectKeysFollowed(client: LedgerClient): Promise<void> {
  const sent = await client
    .producer()
    .sendMany(SEALED_KEYS.map((orderingKey) => ({ topic: GROWN, body: 'new', orderingKey })));
  const homes = sent.map(({ brokerName }, at) => `${SEALED_KEYS[at]} in ${brokerName}`);
  expect(new Set(sent.map(({ brokerName }) => brokerName))).toEqual(new Set(['a', 'b']));

  const arrived = async (): Promise<string[]> => {
    const stored = await Promise.all(
      ['a', 'b'].map((brokerName) => drain(client, { topic: GROWN, brokerName, queueId: 0 })),
    );
    const delayed = stored.flat().filter((message) => message.text() === 'delayed');
    return delayed.map(({ orderingKey, brokerName }) => `${orderingKey} in ${brokerName}`).sort();
  };
  await expect.poll(arrived).toEqual(homes);
}
