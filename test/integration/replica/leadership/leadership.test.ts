import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { resolveConfig } from '../../../../src/config.ts';
import {
  type Candidate,
  decideHandOver,
  type LeaderState,
  LeadershipWatch,
  MAX_CLOCK_SKEW_MS,
  type PeerHealth,
} from '../../../../src/replica/leadership/leadership.ts';
import { PeerLink } from '../../../../src/replica/peers/peer-link.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { Server } from '../../../../src/server.ts';
import { toyWorld } from '../../../sim/toy.ts';

const MIB = 1024 * 1024;

const healthy: PeerHealth = { belowReserve: false, priority: 0 };
const leader = (change: Partial<LeaderState> = {}): LeaderState => ({ ...healthy, skewMs: 0, ...change });
const peer = (replicaId: number, change: Partial<Candidate> = {}): Candidate => ({
  replicaId,
  inSync: true,
  health: healthy,
  skewMs: 0,
  ...change,
});

describe('who should lead', () => {
  test('a healthy leader keeps the lead, whatever the others are like', () => {
    expect(decideHandOver(leader(), [peer(2), peer(3, { health: { belowReserve: true, priority: 9 } })])).toBeNull();
  });

  test('a full disk: only to a replica that says that it is above its reserve and is in sync', () => {
    const own = leader({ belowReserve: true });
    expect(decideHandOver(own, [peer(2), peer(3)])).toEqual({ to: 2, reason: 'disk' });
    expect(decideHandOver(own, [peer(2, { inSync: false }), peer(3)])).toEqual({ to: 3, reason: 'disk' });
    expect(
      decideHandOver(own, [peer(2, { health: null }), peer(3, { health: { belowReserve: true, priority: 0 } })]),
    ).toBeNull();
  });

  test('a clock that is off by more than 500 ms: to one whose clock is right', () => {
    expect(decideHandOver(leader({ skewMs: MAX_CLOCK_SKEW_MS }), [peer(2)])).toBeNull();
    expect(decideHandOver(leader({ skewMs: -501 }), [peer(2, { skewMs: 600 }), peer(3)])).toEqual({
      to: 3,
      reason: 'clock',
    });
    expect(decideHandOver(leader({ skewMs: 501 }), [peer(2, { health: null })])).toEqual({ to: 2, reason: 'clock' });
    expect(
      decideHandOver(leader({ skewMs: 501 }), [peer(2, { health: { belowReserve: true, priority: 0 } })]),
    ).toBeNull();
  });

  test('leaderPriority: the highest that is fit; a full disk or a wrong clock outweighs it', () => {
    const high = { belowReserve: false, priority: 2 };
    expect(decideHandOver(leader({ priority: 1 }), [peer(2), peer(3, { health: high })])).toEqual({
      to: 3,
      reason: 'priority',
    });
    expect(decideHandOver(leader({ priority: 2 }), [peer(3, { health: high })])).toBeNull();
    expect(decideHandOver(leader(), [peer(3, { health: { ...high, belowReserve: true } })])).toBeNull();
    expect(decideHandOver(leader(), [peer(3, { health: high, skewMs: 700 })])).toBeNull();
    expect(decideHandOver(leader(), [peer(3, { health: high, inSync: false })])).toBeNull();
  });

  test('leadership handed on comes to rest: no state of the replicas sends it round', async () => {
    const state = fc.record({
      belowReserve: fc.boolean(),
      priority: fc.integer({ min: 0, max: 2 }),
      skewMs: fc.constantFrom(0, 400, -450, 501, -90_000),
    });
    await fc.assert(
      fc.property(fc.array(state, { minLength: 3, maxLength: 5 }), (replicas) => {
        let at = 0;
        const seen = new Set<number>();
        for (;;) {
          expect(seen.has(at), `replica ${at + 1} leads again`).toBe(false);
          seen.add(at);
          const candidates = replicas
            .map(({ skewMs, ...health }, i) => peer(i + 1, { health, skewMs }))
            .filter(({ replicaId }) => replicaId !== at + 1);
          const next = decideHandOver(replicas[at] as LeaderState, candidates);
          if (next === null) return;
          at = next.to - 1;
        }
      }),
      { numRuns: 1000 },
    );
  });

  test('a reason must stand for its time, and a hand-over is not repeated in haste', () => {
    const watch = new LeadershipWatch();
    const own = leader({ skewMs: 2000 });
    expect(watch.check(0, own, [peer(2)])).toBeNull();
    expect(watch.check(900, leader(), [peer(2)])).toBeNull();
    expect(watch.check(1000, own, [peer(2)])).toBeNull();
    expect(watch.check(2000, own, [peer(2)])).toEqual({ to: 2, reason: 'clock' });
    expect(watch.check(2250, own, [peer(2)])).toBeNull();
    expect(watch.check(7000, own, [peer(2)])).toEqual({ to: 2, reason: 'clock' });
  });

  test('what a peer said is trusted for three keep-alives', () => {
    const watch = new LeadershipWatch();
    watch.heard(2, healthy, 100);
    expect(watch.health(2, 3100)).toEqual(healthy);
    expect(watch.health(2, 3101)).toBeNull();
    expect(watch.health(3, 100)).toBeNull();
  });
});

/** More than the size of a simulated disk: a replica with this reserve is always below it. */
const UNREACHABLE_RESERVE_BYTES = 64 * 1024 * MIB;

/** Three replicas on simulated machines; those in `full` are below their reserve. */
function group(
  seed: number,
  { priorities = [0, 0, 0], full = [] }: { priorities?: readonly number[]; full?: readonly number[] } = {},
) {
  const world = toyWorld(seed);
  const ids = [1, 2, 3];
  const machines = ids.map((id) => world.process(`r${id}`));
  const servers: Server[] = [];
  const events: { replicaId: number; name: string; fields: Readonly<Record<string, string | number>> }[] = [];
  let nowUs = 0;
  for (const replicaId of ids) {
    const config = resolveConfig({
      flags: {
        replicaId,
        host: `r${replicaId}`,
        port: 7460,
        replicas: ids.map((id) => ({ replicaId: id, host: `r${id}`, port: 7460 })),
        dataDir: '/data',
        segmentBytes: 16 * MIB,
        hotTailBytes: 16 * MIB,
        leaderPriority: priorities[replicaId - 1],
        logLevel: 'silent',
      },
    });
    machines[replicaId - 1]?.start((io) => {
      const server = new Server(config, io, {
        hotTail: { chunkBytes: 8 * MIB, maxChunks: 3 },
        ...(full.includes(replicaId) ? { reserveBytes: UNREACHABLE_RESERVE_BYTES } : {}),
        onEvent: (name, fields) => events.push({ replicaId, name, fields }),
      });
      servers[replicaId - 1] = server;
      server.start().catch((error: unknown) => world.failures.push(error));
    });
  }
  return {
    machines: machines as (typeof machines)[number][],
    server: (id: number): Server => servers[id - 1] as Server,
    events,
    run: async (ms: number): Promise<void> => {
      nowUs += ms * 1000;
      await world.scheduler.run(nowUs);
      expect(world.failures).toEqual([]);
    },
    /** The leader with the highest term. */
    leader: (): number => {
      const roles = servers.map((server) => server.replica?.role());
      const found = roles
        .filter((role) => role?.role === 'leader')
        .toSorted((a, b) => (b?.term ?? 0) - (a?.term ?? 0))[0];
      return found?.leader ?? 0;
    },
    handOvers: (reason: string) =>
      servers.reduce(
        (sum, server) => sum + (server.replica?.counts.handOvers[reason as 'disk' | 'clock' | 'priority'] ?? 0),
        0,
      ),
  };
}

describe('three replicas', () => {
  test('a leader whose wall clock jumps hands over once, and the lead stays where clocks agree', async () => {
    const { machines, run, leader, handOvers, events } = group(11);
    await run(6000);
    const first = leader();
    machines[first - 1]?.clock?.jump(3_600_000);
    await run(4000);
    expect(leader()).not.toBe(first);
    expect(leader()).not.toBe(0);
    await run(20_000);
    expect(leader()).not.toBe(first);
    expect(handOvers('clock')).toBe(1);
    expect(
      events.filter(({ name }) => name === 'leadership handed over').map(({ fields }) => fields['reason']),
    ).toEqual(['clock']);
  });

  test('the live replica in sync with the highest leaderPriority leads, and again after it was away', async () => {
    const { machines, run, leader, handOvers } = group(12, { priorities: [0, 5, 1] });
    await run(15_000);
    expect(leader()).toBe(2);
    machines[1]?.pause();
    await run(15_000);
    expect(leader()).toBe(3);
    machines[1]?.resume();
    await run(15_000);
    expect(leader()).toBe(2);
    expect(handOvers('priority')).toBeGreaterThanOrEqual(1);
  });

  test('a command that moves leadership away is not undone by priorities, until another command does', async () => {
    const { server, run, leader } = group(17, { priorities: [0, 5, 0] });
    await run(15_000);
    expect(leader()).toBe(2);
    void server(2).replica?.transfer(3);
    await run(30_000);
    expect(leader()).toBe(3);
    expect(server(2).replica?.steppedAside).toBe(true);
    void server(3).replica?.transfer(2);
    await run(30_000);
    expect(leader()).toBe(2);
    expect(server(2).replica?.steppedAside).toBe(false);
  });

  test('a leader whose disk stands still loses the lead within the election timeouts, and does not come back while it stands', async () => {
    const { machines, server, run, leader } = group(13);
    await run(6000);
    const first = leader();
    const disk = machines[first - 1]?.disk;
    if (disk === undefined) throw new Error('no disk');
    disk.faults.frozenUntilUs = Number.POSITIVE_INFINITY;
    // Proposes an entry, since the slow disk matters only if there is something to store.
    server(first).replica?.propose(EntryType.noop, 0, 0, 0, new Uint8Array(4));
    await run(2500);
    expect(leader()).not.toBe(first);
    expect(leader()).not.toBe(0);
    const second = leader();
    await run(20_000);
    expect(leader()).toBe(second);
    expect(server(first).replica?.role().role).not.toBe('leader');
  });

  test('a leader whose disk is full gives the lead to one above its reserve, each time it gets it', async () => {
    const { server, run, leader, handOvers } = group(14, { full: [1] });
    await run(10_000);
    expect(leader()).not.toBe(1);
    expect(leader()).not.toBe(0);
    const before = handOvers('disk');
    void server(leader()).replica?.transfer(1);
    await run(10_000);
    expect(leader()).not.toBe(1);
    expect(leader()).not.toBe(0);
    expect(handOvers('disk')).toBe(before + 1);
  });

  test('equally full disks: the lead stays where it is, batches are refused, commands and reads go on', async () => {
    const { server, run, leader, handOvers } = group(15, { full: [1, 2, 3] });
    await run(6000);
    const first = leader();
    const term = server(first).replica?.role().term;
    await run(30_000);
    expect(leader()).toBe(first);
    expect(server(first).replica?.role().term).toBe(term);
    expect(handOvers('disk')).toBe(0);
    const replica = server(first).replica;
    expect(replica?.propose(EntryType.batch, 1, 0, 0, new Uint8Array(4))).toBe('diskFull');
    expect(replica?.propose(EntryType.noop, 0, 0, 0, new Uint8Array(4))).toEqual(expect.any(Number));
    let read: boolean | null = null;
    replica?.readBarrier((ok) => {
      read = ok;
    });
    await run(1000);
    expect(read).toBe(true);
  });

  // Restoring a large snapshot pauses a follower for this long.
  test('a follower that pauses for 1.5 s keeps its links, and its leader keeps the term', async () => {
    const { machines, server, run, leader } = group(17);
    await run(6000);
    const first = leader();
    const term = server(first).replica?.role().term;
    const follower = (first % 3) + 1;
    const closed = vi.spyOn(PeerLink.prototype, 'destroy');
    onTestFinished(() => closed.mockRestore());
    // The pauses begin at different times between two keep-alives.
    for (let round = 0; round < 5; round++) {
      machines[follower - 1]?.pause();
      await run(1500);
      machines[follower - 1]?.resume();
      await run(700);
      expect(server(follower).replica?.role()).toMatchObject({ role: 'follower', term, leader: first });
    }
    expect([leader(), server(first).replica?.role().term, closed.mock.calls.length]).toEqual([first, term, 0]);
  });

  test('a paused leader that wakes acknowledges nothing under its old term and answers no read from its old state', async () => {
    const { machines, server, run, leader } = group(16);
    await run(6000);
    const first = leader();
    const old = server(first).replica;
    const term = old?.role().term ?? 0;
    const committed = old?.commitIndex() ?? 0;
    // Appended just before the pause. The write may complete and followers may respond, but the leader learns of
    // neither until it resumes.
    const index = old?.propose(EntryType.noop, 0, 0, 0, new Uint8Array(4)) as number;
    let read: boolean | null = null;
    old?.readBarrier((ok) => {
      read = ok;
    });
    machines[first - 1]?.pause();
    await run(10_000);
    expect(leader()).not.toBe(first);
    expect(server(leader()).replica?.role().term).toBeGreaterThan(term);
    expect(old?.commitIndex()).toBe(committed);
    machines[first - 1]?.resume();
    await run(5000);
    expect(read).toBe(false);
    expect(old?.role().role).toBe('follower');
    expect(old?.role().term).toBeGreaterThan(term);
    // If there is an entry at that index, it comes from the new leader.
    expect(old?.status().stateDigest).toBe(server(leader()).replica?.status().stateDigest);
    expect(old?.commitIndex()).toBe(server(leader()).replica?.commitIndex());
    expect(index).toBeGreaterThan(committed);
  });
});
