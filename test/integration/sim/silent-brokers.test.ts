import { expect, test } from 'vitest';
import { LedgerClient, type LedgerError } from '../../../src/index.ts';
import { sleep } from '../../../src/io/waits.ts';
import { TwoSites } from '../../sim/standby/two-sites.ts';

/** Longer than all outages together, so that no pop of this worker ends in one. */
const LONG_MS = 600_000;
const OUTAGE_MS = 50_000;

type Reports = Record<string, { afterMs: number; text: string }[]>;

interface Scene {
  readonly world: TwoSites;
  readonly leader: string;
  /** Lets time pass. @returns what each consumer has reported meanwhile */
  watch(forMs: number): Promise<Reports>;
}

async function withConsumers(replicas: number, run: (scene: Scene) => Promise<void>): Promise<void> {
  using world = new TwoSites(1, { replicas, config: { standbyOf: '' } });
  for (const host of world.hosts('east')) world.start(host);
  await world.untilServing('east');
  const leader = world.hosts('east').find((host) => world.servers.get(host) === world.leader('east')) as string;

  await world.runProgram('application', async (io) => {
    const client = new LedgerClient({
      endpoints: world.hosts('east').map((host) => `ws://${host}:7460`),
      logger: false,
      io,
    });
    let reports: Reports = {};
    let sinceMs = 0;
    const reporting = (name: string) => (error: unknown) => {
      reports[name] ??= [];
      reports[name].push({ afterMs: io.clock.monotonicMs() - sinceMs, text: (error as LedgerError).message });
    };

    for (const topic of ['orders', 'idle', 'busy']) await client.admin().createTopic(topic, { queues: 2 });
    const stream = { topic: 'orders', handler: () => {} };
    await client.consumer({ ...stream, group: 'stream', onError: reporting('stream') }).start();
    await client.consumer({ ...stream, group: 'all', messageModel: 'broadcasting', onError: reporting('all') }).start();
    await client.jobs('idle').work(() => {}, { waitMs: LONG_MS, onError: reporting('idle') });
    await client
      .jobs('busy')
      .work(() => new Promise(() => {}), { concurrency: 1, invisibleMs: LONG_MS, onError: reporting('busy') });
    await client.jobs('busy').add('x');

    const watch = async (forMs: number): Promise<Reports> => {
      reports = {};
      sinceMs = io.clock.monotonicMs();
      await sleep(io.clock, forMs);
      return reports;
    };
    expect(await watch(20_000)).toEqual({});
    await run({ world, leader, watch });
  });
}

function once(group: string) {
  const afterMs = expect.toSatisfy((ms: number) => ms > 5_000 && ms < 18_000, 'about the time of a session');
  return [
    {
      afterMs,
      text: expect.stringMatching(`^NO_ROUTE: consumer group ${group} has had no answer for \\d+ s.*broker group "a"`),
    },
  ];
}

const FAULTS = {
  hangs: {
    begin: (world: TwoSites, host: string) => world.machine(host).pause(),
    end: (world, host) => world.machine(host).resume(),
  },
  'is killed': { begin: (world: TwoSites, host: string) => world.kill(host), end: (world, host) => world.start(host) },
} satisfies Record<string, Record<string, (world: TwoSites, host: string) => void>>;

test.each(Object.entries(FAULTS))('each consumer reports once each time that its only broker %s', (_, fault) =>
  withConsumers(1, async ({ world, leader, watch }) => {
    for (let outage = 0; outage < 2; outage++) {
      fault.begin(world, leader);
      expect(await watch(OUTAGE_MS)).toEqual({
        stream: once('stream'),
        all: once('all'),
        idle: once('idle'),
        busy: once('busy'),
      });

      fault.end(world, leader);
      expect(await watch(30_000)).toEqual({});
    }
  }),
);

test.each(Object.entries(FAULTS))('no consumer reports a failover from a leader that %s', (_, fault) =>
  withConsumers(3, async ({ world, leader, watch }) => {
    fault.begin(world, leader);
    expect(await watch(OUTAGE_MS)).toEqual({});
  }),
);

test('no consumer reports a quick restart of its only broker', () =>
  withConsumers(1, async ({ world, leader, watch }) => {
    world.kill(leader);
    expect(await watch(3_000)).toEqual({});
    world.start(leader);
    expect(await watch(OUTAGE_MS)).toEqual({});
  }));

test('no consumer blames the broker for a pause of its own process', () =>
  withConsumers(1, async ({ world, watch }) => {
    const application = world.machine('application');
    const watching = watch(2 * OUTAGE_MS);
    world.machine('operator').start(({ clock }) => {
      application.pause();
      clock.setTimer(OUTAGE_MS, () => application.resume());
    });
    expect(await watching).toEqual({});
  }));

test('the consumers of a stream report a leader that has lost its majority', () =>
  withConsumers(3, async ({ world, leader, watch }) => {
    for (const host of world.hosts('east')) if (host !== leader) world.kill(host);
    expect(await watch(OUTAGE_MS)).toMatchObject({ stream: once('stream'), all: once('all') });
  }));

test('heartbeats that are answered late are no silence', () =>
  withConsumers(1, async ({ world, leader, watch }) => {
    world.net.links.set(leader, 'application', { distanceMs: 3_500 });
    expect(await watch(OUTAGE_MS)).toEqual({});
  }));
