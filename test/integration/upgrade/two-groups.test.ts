import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import { JOURNAL_PAYLOAD_BYTES } from '../../../src/broker/jobs/events/state/journal.ts';
import type { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { LedgerClient, type PopConsumer, type PoppedMessage } from '../../../src/index.ts';
import { NodeDisk } from '../../../src/io/node/disk.ts';
import { IndexFiles } from '../../../src/log/indexes/index-files.ts';
import type { LogReport } from '../../../src/reader/inspect.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { dense, drain, texts, until } from '../e2e/test-cluster.ts';
import { RELEASES, shiftedClock, TODAYS_PROGRAM } from './builds.ts';
import {
  DELAY_MS,
  EVENTS,
  LENIENT,
  MOVED_KEYS,
  MOVED_QUEUE,
  type PinnedGroups,
  SEALED,
  SEALED_KEYS,
  SHIFTED_QUEUE,
} from './groups-content.ts';
import { checkLevel14, expectKeysFollowed, expectLevel14In } from './groups-level-14.ts';
import { factsOf, unpack } from './pinned-files.ts';
import { storedState } from './stored-state.ts';
import { TwoGroups } from './two-groups.ts';

/** Both logs give the states of their snapshots, and these have what the other checks are about. */
async function expectPinnedStates(
  groups: TwoGroups,
  { shift, lastStreamToken }: PinnedGroups,
  level: number,
): Promise<void> {
  for (const { dataDir } of groups.replicas) {
    const [report] = JSON.parse((await cli(['log', 'inspect', dataDir, '--json'])).stdout).logs as [LogReport];
    expect(report).toMatchObject({ gaps: [], faults: [] });
    expect(report.comparedSnapshots).toBeGreaterThan(0);
  }

  const a = await storedState(groups.a.dataDir);
  const b = await storedState(groups.b.dataDir);
  expect(shift).toBeGreaterThan(0);
  expect([a.shift.current, b.shift.current]).toEqual([shift, 0]);

  for (const { seals, topics } of [a, b])
    expect(seals.before(SEALED.group, topics.named(SEALED.topic)?.id as number)).toBeDefined();
  expect(b.topics.named(SEALED.topic)?.queues[0]?.messageCount).toBeGreaterThan(0);

  for (const { seals, topics } of lastStreamToken === undefined ? [] : [a, b])
    expect(seals.before(LENIENT.group, topics.named(LENIENT.topic)?.id as number)).toMatchObject({
      isLenient: level === 13,
    });

  const movedId = b.topics.named(MOVED_QUEUE)?.id as number;
  expect(b.moves.lastArrival(movedId)).toBeGreaterThan(0);
  expect(b.moves.formerHomes.get(movedId)?.has('a')).toBe(true);
  expect([b.dedupKeys.size, b.jobKeys.size]).toEqual([1, 1]);
}

/**
 * Without a journal of jobs, a first start replays a log of this size from its beginning. An empty one that covers the
 * log makes it begin at the release's snapshot, as it does with a long log.
 */
async function addEmptyJournal({ dataDir }: LocalReplica): Promise<void> {
  const open = (name: string, payloadBytes: number): Promise<IndexFiles> =>
    IndexFiles.open({
      disk: new NodeDisk(),
      directory: `${dataDir}/${name}`,
      payloadBytes,
      onDamage: () => expect.fail(),
    });
  const keys = await open('keyindex', 0);
  const journal = await open('journal', JOURNAL_PAYLOAD_BYTES);
  await journal.truncateFrom(keys.startPosition);
  await journal.flush(keys.coveredPosition);
  await Promise.all([keys.close(), journal.close()]);
}

/** Otherwise the replica would build its tables from the entries, and never read those that the release has written. */
function expectStartFromSnapshot({ logFile }: LocalReplica): void {
  expect(readFileSync(logFile, 'utf8')).toMatch(/"appliedIndex":[1-9].*"event":"recovered"/);
}

async function checkShift(client: LedgerClient, { shift }: PinnedGroups): Promise<void> {
  const { kept, lost, later } = EVENTS;
  const all = await drain(client, SHIFTED_QUEUE);
  expect(texts(all)).toEqual([...kept, ...later]);
  expect(all.map(({ offset }) => offset)).toEqual(dense(all.length, shift));

  // These readers have offsets from before the recovery. The one that has read the lost messages must skip no later
  // one.
  expect(texts(await drain(client, SHIFTED_QUEUE, 1))).toEqual([...kept.slice(1), ...later]);
  expect(texts(await drain(client, SHIFTED_QUEUE, kept.length + lost.length))).toEqual(later);
}

async function popOneOfEachKey(worker: PopConsumer, body: string): Promise<PoppedMessage[]> {
  const popped: PoppedMessage[] = [];
  while (popped.length < SEALED_KEYS.length) popped.push(...(await worker.pop()));
  expect(popped.map((job) => job.text())).toEqual(SEALED_KEYS.map(() => body));
  expect(new Set(popped.map(({ message }) => message.orderingKey))).toEqual(new Set(SEALED_KEYS));
  return popped;
}

/** Only the seal keeps `b` from delivering the newer jobs at once, with tokens far below those of the recovered `a`. */
async function passSeal(client: LedgerClient, { lastToken }: PinnedGroups): Promise<void> {
  const tokensOf = (jobs: readonly PoppedMessage[]): number[] => jobs.map(({ receipt }) => receipt.checkpoint);
  await using worker = client.popConsumer(SEALED);
  const older = await popOneOfEachKey(worker, 'older');
  expect(Math.min(...tokensOf(older))).toBeGreaterThan(lastToken);
  expect(await worker.pop(1, 0)).toEqual([]);

  await Promise.all(older.map((job) => job.ack()));
  const newer = await popOneOfEachKey(worker, 'newer');
  expect(newer.map(({ queue }) => queue.brokerName)).toContain('b');
  expect(Math.min(...tokensOf(newer))).toBeGreaterThan(Math.max(...tokensOf(older)));
}

/** Only the seal lifts the tokens of `b` above those that the stream has had in the recovered `a`. */
async function passLenientSeal(client: LedgerClient, lastToken: number): Promise<void> {
  const handled: { readonly step: string; readonly brokerName: string; readonly token: number }[] = [];
  await using consumer = client.consumer({
    ...LENIENT,
    handler: (message, { fencingToken }) => {
      const step = `${message.orderingKey} ${message.text()}`;
      handled.push({ step, brokerName: message.brokerName, token: fencingToken });
    },
  });
  await consumer.start();
  await until('the stream is handled', () => handled.length >= 2 * SEALED_KEYS.length, 30_000);

  const steps = SEALED_KEYS.flatMap((key) => [`${key} older`, `${key} newer`]);
  expect(new Set(handled.map(({ step }) => step))).toEqual(new Set(steps));
  expect(handled.map(({ brokerName }) => brokerName)).toContain('b');
  expect(Math.min(...handled.map(({ token }) => token))).toBeGreaterThan(lastToken);
}

async function checkMove(client: LedgerClient, pinned: PinnedGroups): Promise<void> {
  const queue = client.jobs(MOVED_QUEUE);
  for (const name of ['due', 'delayed', 'finished'] as const)
    expect(await queue.add('twice', MOVED_KEYS[name])).toMatchObject({ duplicateOf: pinned[name] });

  const delayed = await queue.state(pinned.delayed);
  expect(delayed).toMatchObject({ state: 'delayed' });
  expect(delayed?.dueAtMs).toBeGreaterThan(pinned.writtenAtMs + DELAY_MS - 3_600_000);
  expect(await queue.counts()).toMatchObject({ waiting: 1, delayed: 1 });
}

/** The due job has stayed in the old broker group. */
async function finishMove(client: LedgerClient, { delayed }: PinnedGroups): Promise<void> {
  const queue = client.jobs(MOVED_QUEUE);
  expect(await queue.runNow(delayed)).toBe(true);
  await queue.add('added');

  const ran: string[] = [];
  await using _worker = await queue.work((job) => void ran.push(`${job.text()} in ${job.brokerName}`));
  await until('the jobs have run', () => ran.length >= 3);
  expect(ran.toSorted((a, b) => a.localeCompare(b))).toEqual(['added in b', 'delayed in b', 'due in a']);
}

test.each(RELEASES.filter(({ level }) => level >= 12))(
  'two broker groups of $name, killed with -9, keep their shift, their seals and their moved queue',
  async ({ name, level }) => {
    const pinned = factsOf<PinnedGroups>(`${name}-groups`);
    // At this time nothing has expired, and the delayed job is not due.
    await using groups = await TwoGroups.make(shiftedClock(pinned.writtenAtMs + 60_000 - Date.now()));
    unpack(`${name}-groups`, groups.dir);
    await expectPinnedStates(groups, pinned, level);
    if (level >= 14) await expectLevel14In(groups);
    for (const replica of groups.replicas) await addEmptyJournal(replica);

    await groups.start(TODAYS_PROGRAM);
    await groups.untilAcquainted();
    for (const replica of groups.replicas) {
      await until(
        'its level is raised',
        async () => (await replica.status())?.['featureLevel'] === NEWEST_FEATURE_LEVEL,
      );
      expectStartFromSnapshot(replica);
    }
    await using client = new LedgerClient({ endpoints: groups.endpoints });

    await checkShift(client, pinned);
    await checkMove(client, pinned);
    // The strict seal would lift the tokens, too.
    if (pinned.lastStreamToken !== undefined) await passLenientSeal(client, pinned.lastStreamToken);
    await passSeal(client, pinned);
    await finishMove(client, pinned);
    if (level >= 14) await checkLevel14(client, groups);
  },
);

test.each(RELEASES.filter(({ level }) => level >= 14))(
  'the delayed messages of $name arrive in the broker groups to which their keys have moved',
  async ({ name }) => {
    const { writtenAtMs } = factsOf<PinnedGroups>(`${name}-groups`);
    await using groups = await TwoGroups.make(shiftedClock(writtenAtMs + DELAY_MS - Date.now()));
    unpack(`${name}-groups`, groups.dir);
    await groups.start(TODAYS_PROGRAM);
    await groups.untilAcquainted();

    await using client = new LedgerClient({ endpoints: groups.endpoints });
    await expectKeysFollowed(client);
  },
);
