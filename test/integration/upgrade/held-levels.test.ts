import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { LedgerClient } from '../../../src/index.ts';
import type { LogReport } from '../../../src/reader/inspect.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { drain, texts, until } from '../e2e/test-cluster.ts';
import { shiftedClock, TODAYS_PROGRAM } from './builds.ts';
import {
  BUSY_TOPICS,
  COMMITTED,
  groupsOf,
  HELD_LEVELS,
  hasDelays,
  LONGEST_WAIT_MS,
  REASON,
  SENT,
  TRIMMED,
} from './held-content.ts';
import { OneReplica } from './one-replica.ts';
import { factsOf, unpack } from './pinned-files.ts';

const queueOf = (topic: string) => ({ topic, brokerName: 'a', queueId: 0 });
const sorted = (lines: readonly string[]): string[] => lines.toSorted((a, b) => a.localeCompare(b));

/** Today's state machine must come to the states that the release has saved. */
async function expectSoundLog(dataDir: string, featureLevel: number): Promise<void> {
  const [report] = JSON.parse((await cli(['log', 'inspect', dataDir, '--json'])).stdout).logs as [LogReport];
  expect(report).toMatchObject({ gaps: [], faults: [], state: { featureLevel } });
  expect(report.comparedSnapshots).toBeGreaterThan(0);
}

async function checkMessages(client: LedgerClient, topic: string): Promise<void> {
  expect(texts(await drain(client, queueOf(topic)))).toEqual(SENT);
  expect(await client.pullConsumer().committed(groupsOf(topic).reader, queueOf(topic))).toBe(COMMITTED);
}

async function checkWork(client: LedgerClient, topic: string, level: number): Promise<void> {
  const { strict, workers, tills } = groupsOf(topic);
  const admin = client.admin();
  for (const group of [strict, workers]) {
    const letters: unknown[] = [];
    for await (const { message, reason } of admin.deadLetters(group)) letters.push([message.text(), reason ?? '']);
    // Level 7 brought the reasons.
    expect(letters).toEqual([['dead', expect.stringContaining(level >= 7 ? REASON : '')]]);
  }
  expect(await admin.pendingTransactions()).toContainEqual(expect.objectContaining({ producerGroup: tills, topic }));

  // The held and the retried message are still invisible.
  await using worker = client.popConsumer({ group: workers, topic });
  const popped = await worker.pop();
  expect(texts(popped)).toEqual(['waiting']);
  await popped[0]?.ack();
}

/** The marker is due after the cancelled messages, so they would be in the queue before it. */
async function finishDelays(client: LedgerClient, topic: string, before: readonly string[]): Promise<void> {
  const stored = async (): Promise<string[]> => texts(await drain(client, queueOf(topic)));
  await client.producer().send({ topic, body: 'marker', delayMs: 1 });
  await until(`the marker of ${topic} is due`, async () => (await stored()).includes('marker'));
  expect(await stored()).toEqual([...before, 'delayed', 'marker']);
}

async function finishWork(client: LedgerClient, topic: string): Promise<void> {
  const { slow, workers } = groupsOf(topic);
  const streamed: string[] = [];
  const popped: string[] = [];
  await using stream = client.consumer({
    group: slow,
    topics: [topic],
    handler: (message) => void streamed.push(`${message.text()} ${message.reconsumeTimes}`),
  });
  await using worker = client.popConsumer({
    group: workers,
    topic,
    handler: (message) => void popped.push(`${message.text()} ${message.attempts}`),
  });
  await Promise.all([stream.start(), worker.start()]);

  await until(`all of ${topic} is handled`, () => streamed.length >= 3 && popped.length >= 4);
  expect(sorted(streamed)).toEqual(['delayed 0', 'marker 0', 'retried 1']);
  expect(sorted(popped)).toEqual(['delayed 0', expect.stringMatching(/^held [01]$/), 'marker 0', 'retried 1']);
}

test.each(HELD_LEVELS)(
  'a directory that was held at level %i, killed with -9, is raised, and everything that waited in it arrives',
  async (level) => {
    await using replica = await OneReplica.make();
    unpack(`held-${level}`, replica.dir);
    const { writtenAtMs } = factsOf<{ writtenAtMs: number }>(`held-${level}`);
    const startAfter = (ms: number) => replica.start(TODAYS_PROGRAM, shiftedClock(writtenAtMs + ms - Date.now()));
    await expectSoundLog(replica.dataDir, level);

    await startAfter(0);
    await replica.untilLevel(NEWEST_FEATURE_LEVEL);
    await using client = new LedgerClient({ endpoints: replica.endpoint, logger: false });
    expect(await client.pullConsumer().range(queueOf(TRIMMED))).toMatchObject({
      minOffset: SENT.length,
      maxOffset: SENT.length,
    });
    await expect.poll(() => client.admin().backlogPolicies()).toMatchObject({ brokerGroups: [{ general: 'keep' }] });
    for (const topic of BUSY_TOPICS) await checkMessages(client, topic);
    if (!hasDelays(level)) return;
    for (const topic of BUSY_TOPICS) await checkWork(client, topic, level);

    await replica.kill();
    await startAfter(LONGEST_WAIT_MS);
    await Promise.all([
      finishDelays(client, TRIMMED, []),
      ...BUSY_TOPICS.map((topic) => finishDelays(client, topic, SENT).then(() => finishWork(client, topic))),
    ]);
  },
);
