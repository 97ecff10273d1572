import { describe, expect, test } from 'vitest';
import { type BrokerConfig, resolveConfig } from '../../../src/config.ts';
import { Server } from '../../../src/server.ts';
import { type ToyWorld, toyWorld } from '../../sim/toy.ts';

const MIB = 1024 * 1024;

function configOf(replicaId: number, ids: readonly number[], flush: 'sync' | 'async' = 'sync'): BrokerConfig {
  return resolveConfig({
    flags: {
      replicaId,
      host: `r${replicaId}`,
      port: 7460,
      replicas: ids.map((id) => ({ replicaId: id, host: `r${id}`, port: 7460 })),
      dataDir: '/data',
      segmentBytes: 16 * MIB,
      hotTailBytes: 16 * MIB,
      flush,
      logLevel: 'silent',
    },
  });
}

type Machine = ReturnType<ToyWorld['process']>;

/** Replicas as processes of one simulated world. */
function group(seed: number) {
  const world = toyWorld(seed);
  const machines = new Map<number, Machine>();
  const machine = (id: number): Machine => {
    const known = machines.get(id) ?? world.process(`r${id}`);
    machines.set(id, known);
    return known;
  };
  let nowUs = 0;
  const run = async (ms: number): Promise<void> => {
    nowUs += ms * 1000;
    await world.scheduler.run(nowUs);
  };
  const start = (config: BrokerConfig): { server: Server | null; refused: string; events: string[] } => {
    const started: { server: Server | null; refused: string; events: string[] } = {
      server: null,
      refused: '',
      events: [],
    };
    machine(config.replicaId).start((io) => {
      started.server = new Server(config, io, {
        hotTail: { chunkBytes: 8 * MIB, maxChunks: 3 },
        onEvent: (name) => started.events.push(name),
      });
      started.server.start().catch((error: unknown) => {
        started.refused = String(error);
      });
    });
    return started;
  };
  /** Kills the replica and gives its machine an empty disk. */
  const empty = (id: number): void => {
    machine(id).kill('power');
    machines.delete(id);
  };
  return { machine, run, start, empty };
}

describe('server of one replica', () => {
  test('three replicas form a group, elect one leader, and do so again after a clean stop of all', async () => {
    const { machine, run, start } = group(1);
    for (let life = 0; life < 2; life++) {
      const servers = [1, 2, 3].map((id) => start(configOf(id, [1, 2, 3])));
      await run(6000);
      const roles = servers.map(({ server }) => server?.replica?.status().role);
      expect(roles.filter((role) => role === 'leader').length).toBe(1);
      for (const { server } of servers) void server?.stop();
      await run(2000);
      for (const { server } of servers) expect(server?.state).toBe('stopped');
      for (const id of [1, 2, 3]) machine(id).kill('power');
    }
  });

  test('a stop in the middle of the start ends it: it never comes to life again', async () => {
    for (const afterMs of [0, 1, 2, 5, 10, 20, 50]) {
      const { run, start } = group(2);
      const one = start(configOf(1, [1]));
      await run(afterMs);
      void one.server?.stop();
      await run(3000);
      expect(one.refused).toBe('');
      expect(one.server?.state).toBe('stopped');
      expect(one.events.at(-1)).toBe('stopped');
    }
  });

  test.each([
    { moment: 'while it starts', afterMs: 1, ids: [1] },
    { moment: 'while it waits for its peers', afterMs: 2000, ids: [1, 2, 3] },
    { moment: 'while it runs', afterMs: 2000, ids: [1] },
  ])('a second stop waits for the first: $moment', async ({ afterMs, ids }) => {
    const { run, start } = group(2);
    const one = start(configOf(1, ids));
    await run(afterMs);
    void one.server?.stop();
    void one.server?.stop().then(() => one.events.push('second stop ended'));
    await run(3000);
    expect(one.events.slice(-2)).toEqual(['stopped', 'second stop ended']);
  });

  test('a formed group does not change by its configuration: one of three does not start as a group of one', async () => {
    const { machine, run, start } = group(3);
    for (const id of [1, 2, 3]) start(configOf(id, [1, 2, 3]));
    await run(4000);
    machine(1).kill('kill');
    const alone = start(configOf(1, [1]));
    await run(3000);
    expect(alone.refused).toMatch(/the broker group was formed by replicas 1, 2, 3, but the setting replicas has 1/);
    expect(alone.server?.replica).toBeNull();
  });

  test('a group whose directories were all lost is formed again above the terms in which the cluster knows it', async () => {
    const { run, start, empty } = group(5);
    const other = start({ ...configOf(4, [4]), brokerName: 'other', seeds: 'r1:7460' });
    const known = () =>
      other.server?.gossip?.groups().find(({ brokerName }) => brokerName === configOf(1, [1]).brokerName);
    let servers = [1, 2, 3].map((id) => start(configOf(id, [1, 2, 3])));
    await run(4000);
    for (let change = 0; change < 3; change++) {
      const leader = servers.find(({ server }) => server?.replica?.status().role === 'leader');
      leader?.server?.replica?.transfer(0).catch(() => undefined);
      await run(2000);
    }
    const before = known()?.term ?? 0;
    expect(before).toBeGreaterThan(3);
    for (const id of [1, 2, 3]) empty(id);
    servers = [1, 2, 3].map((id) => start(configOf(id, [1, 2, 3])));
    await run(6000);
    const now = servers.map(({ server }) => server?.replica?.status()).find((status) => status?.role === 'leader');
    expect(now?.term).toBeGreaterThan(before);
    expect(known()).toMatchObject({ term: now?.term, leader: now?.replicaId });
  });

  test('asynchronous flush: after a restart of the machine the replica is refused, after one of the process it goes on', async () => {
    const { machine, run, start } = group(4);
    start(configOf(1, [1], 'async'));
    await run(3000);
    machine(1).kill('kill');
    const again = start(configOf(1, [1], 'async'));
    await run(3000);
    expect(again.server?.replica?.status().role).toBe('leader');
    machine(1).kill('power');
    const third = start(configOf(1, [1], 'async'));
    await run(3000);
    expect(third.refused).toMatch(/running with flush=async/);
  });
});
