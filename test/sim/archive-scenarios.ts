import { isWithin } from '../../src/archive/restore/plan.ts';
import type { BrokerStateMachine } from '../../src/broker/state/state-machine.ts';
import { Op } from '../../src/protocol/operations.ts';
import { writeRecoverNote } from '../../src/replica/membership/forced-recovery.ts';
import { ArchiveWorld, SEGMENT_BYTES } from './archived-group.ts';
import { Violation } from './checkers/violation.ts';
import { ensureFiller, ensureTopic, sleep } from './workloads/workload.ts';

export const HOSTS = ['r1', 'r2', 'r3'];
const TOPIC = 'orders';
const RETENTION_MS = 8_000;
export const BY_AGE = { retentionHours: RETENTION_MS / 3_600_000 };

function check(holds: boolean, checker: string, detail: string): void {
  if (!holds) throw new Violation(checker, detail);
}

export const stateOf = (world: ArchiveWorld, hosts = HOSTS): BrokerStateMachine =>
  world.leader(hosts).stateMachine as BrokerStateMachine;

/**
 * Sends about a segment in three seconds while `isOn`.
 * @returns the acknowledged bodies by offset; a later one replaces an earlier one
 */
export function produce(world: ArchiveWorld, hosts = HOSTS, isOn: () => boolean = () => true): Map<number, string> {
  const acknowledged = new Map<number, string>();
  world.client(hosts, async (client, io) => {
    await ensureFiller(io, client, TOPIC);
    const producer = client.producer({ compressType: 'none' });
    for (let n = 0; ; n++, await sleep(io, 100)) {
      const sent = isOn()
        ? await producer.send({ topic: TOPIC, body: String(n).padEnd(7_000) }).catch(() => null)
        : null;
      if (sent !== null) acknowledged.set(sent.offset as number, String(n));
    }
  });
  return acknowledged;
}

/**
 * A group is lost, and is restored to an earlier time under its name, while its producer and its consumer keep running.
 */
export async function restoreUnderClients(seed: number): Promise<void> {
  const world = new ArchiveWorld(seed, BY_AGE);
  await world.form(HOSTS);
  const acknowledged = produce(world);
  const handled: { offset: number; body: string; token: number }[] = [];
  world.client(HOSTS, async (client, io) => {
    await ensureTopic(io, client, TOPIC, 1);
    await ensureTopic(io, client, 'later', 1);
    await client.producer().send({ topic: 'later', body: 'timer', delayMs: 40_000 });
    await client
      .consumer({
        group: 'billing',
        topics: [TOPIC],
        ordered: true,
        consumeFromWhere: 'first',
        handler: (message, { fencingToken }) =>
          void handled.push({ offset: message.offset, body: message.text().trim(), token: fencingToken }),
      })
      .start();
  });
  // With a change of members, the log has memberships of the former group.
  await world.pass(2_000);
  world.empty('r3');
  world.start('r3', HOSTS);
  await world.until(
    'the log is trimmed',
    () => world.leader(HOSTS) !== undefined && stateOf(world).startPosition() > SEGMENT_BYTES,
  );
  await world.untilWhole(HOSTS);
  const timeMs = stateOf(world).logTimeMs;
  await world.pass(3_000);
  await world.sync(HOSTS);
  for (const host of HOSTS) world.empty(host);
  await world.pass(40_000);
  const lost = handled.splice(0);

  const config = world.configOf('r2', HOSTS, 'prod');
  await world.restore('r2', config, { timeMs, replaces: true, killAtBytes: SEGMENT_BYTES });
  const restored = await world.restore('r2', config, { timeMs, replaces: true });
  check(restored?.logTimeMs === timeMs, 'not restorable', `restored to ${restored?.logTimeMs}, not to ${timeMs}`);
  world.start('r2', HOSTS);
  await world.until('the log is replayed', () => world.leader(HOSTS) !== undefined);
  // Their sessions would only expire later. A member that returned before that would keep its own offsets.
  check(
    stateOf(world).groups.named('billing')?.members.size === 0,
    'not held',
    'the restored consumer group has members',
  );
  for (const host of ['r1', 'r3']) world.start(host, HOSTS);
  await world.untilWhole(HOSTS);
  const queueOf = (topic: string): { minOffset: number; nextOffset: number } => {
    const { minOffset = -1, nextOffset = -1 } = stateOf(world).topics.named(topic)?.queues[0] ?? {};
    return { minOffset, nextOffset };
  };
  const { minOffset, nextOffset } = queueOf(TOPIC);
  await world.pass(5_000);
  const isStill =
    minOffset < nextOffset - 50 && queueOf(TOPIC).nextOffset === nextOffset && queueOf('later').nextOffset === 0;
  check(
    isStill && handled.length === 0,
    'not held',
    'messages were deleted, stored or delivered before `cluster resume`',
  );

  await world.ask(HOSTS, Op.clusterResume, { isCheck: false });
  await world.pass(RETENTION_MS / 2);
  check(queueOf(TOPIC).minOffset === minOffset, 'not held', 'restored messages expired within one retention period');
  const shift = stateOf(world).shift.current;
  await world.until(
    'the clients continue',
    () => (handled.at(-1)?.offset ?? 0) > shift + nextOffset + 40 && queueOf('later').nextOffset === 1,
  );
  await world.until('retention works again', () => queueOf(TOPIC).minOffset > minOffset);
  const first = (handled[0]?.offset ?? 0) - shift;
  check(
    first <= nextOffset && first < (lost.at(-1)?.offset ?? 0),
    'lost',
    `the consumer continues at ${first}, the log at ${nextOffset}`,
  );
  const bodyAt = (offset: number) => acknowledged.get(offset - shift < nextOffset ? offset - shift : offset);
  const wrong = handled
    .slice(0, -1)
    .find(({ offset, body }, at) => offset !== shift + first + at || (bodyAt(offset) ?? body) !== body);
  check(wrong === undefined, 'lost', `the consumer got ${JSON.stringify(wrong)} out of its order`);
  check((handled[0]?.token ?? 0) > Math.max(...lost.map(({ token }) => token)), 'token went back', 'after the restore');
  await world.sync(HOSTS);
  check((await world.surveys()).length === 2, 'archive differs', 'the restored group has no history of its own');
}

/** A recovered copy and the group that it has left behind both continue. Their logs must not meet in one history. */
export async function recoveredCopy(seed: number): Promise<void> {
  const world = new ArchiveWorld(seed);
  await world.form(HOSTS);
  await world.sync(HOSTS);
  const before = stateOf(world).archive.historyId;
  for (const host of HOSTS) world.kill(host);
  await world.act('r1', ({ disk }) => writeRecoverNote(disk, '/data', { reason: 'test' }));
  world.start('r1', HOSTS);
  await world.untilWhole(['r1']);
  await world.sync(['r1']);
  check(
    stateOf(world, ['r1']).archive.historyId !== before,
    'archive differs',
    'a recovered group continues the history of the former one',
  );
}

/** The store is down for longer than the retention. Trims by age wait, so the archive has no gap. */
export async function longOutage(seed: number): Promise<void> {
  const world = new ArchiveWorld(seed, BY_AGE);
  await world.form(HOSTS);
  const acknowledged = produce(world);
  await world.pass(2_000);
  world.store.isDown = true;
  await world.pass(RETENTION_MS);
  await world.ask(HOSTS, Op.raftTransfer, { target: 0 });
  await world.pass(RETENTION_MS);
  check(acknowledged.size > 150, 'not live', `only ${acknowledged.size} sends while the store was down`);
  const behind = world.leader(HOSTS).archiver?.progress();
  check(
    behind?.error !== '' && (behind?.lagMs ?? 0) > RETENTION_MS / 2,
    'not reported',
    `the outage shows as ${JSON.stringify(behind)}`,
  );
  world.store.isDown = false;
  await world.until(
    'the lag is below the interval',
    () => (world.leader(HOSTS).archiver?.progress()?.lagMs ?? 1_000) < 500,
    10_000,
  );
  await world.until('the log is trimmed', () => stateOf(world).startPosition() > 0, 5_000);
  const [{ ranges } = { ranges: [] }] = await world.surveys();
  const hasGap = ranges.length !== 1 || world.events.some((event) => event.endsWith('archive gap'));
  check(!hasGap, 'archive gap', 'although no trim was forced');
}

/** The log retains more than the archive promises. So a promised time needs segments that are far older than it. */
export async function pruning(seed: number): Promise<void> {
  const promisedMs = 2_000;
  const hosts = HOSTS.slice(0, 1);
  const world = new ArchiveWorld(seed, {
    retentionBytes: 4 * SEGMENT_BYTES,
    archiveRetentionHours: promisedMs / 3_600_000,
  });
  await world.form(hosts);
  produce(world, hosts);
  await world.pass(2 * promisedMs);
  for (let i = 0; i < 100; i++) {
    await world.pass(250);
    const timeMs = stateOf(world, hosts).logTimeMs - promisedMs;
    check(
      isWithin((await world.surveys())[0]?.ranges ?? [], timeMs),
      'not restorable',
      `the time ${timeMs} was promised`,
    );
  }
  check(world.events.includes('r1: archive pruned'), 'not live', 'nothing was pruned');
}
