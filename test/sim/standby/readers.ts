import type { OffsetStore } from '../../../src/client/consuming/offset-store.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { Io } from '../../../src/io/io.ts';
import { insist, sleep } from '../workloads/workload.ts';
import type { SiteName, TwoSites } from './two-sites.ts';

export const EVENTS = 'events';
export const QUEUE_IDS = [0, 1];
const HOST = 'readers';
const KINDS = ['stream', 'ordered', 'worker', 'ownStore', 'brokerStore', 'pull', 'slowPull'] as const;
type Kind = (typeof KINDS)[number];

export function clientOf(world: TwoSites, io: Io, sites: readonly SiteName[]): LedgerClient {
  const endpoints = sites
    .flatMap((site) => world.hosts(site))
    .map((host) => `ws://${host}:${world.configOf(host).port}`);
  return new LedgerClient({ endpoints, logger: false, io });
}

/** One reader of each kind, in one process. The offsets that they store themselves survive its restart. */
export class Readers {
  /** The fencing token with which the ordered consumer got each body. */
  readonly tokens = new Map<string, number>();
  /** The slow reader pulls one message from each queue at each start or wake-up, until this is false. */
  isSlow = true;
  readonly #world: TwoSites;
  readonly #seen = new Map(KINDS.map((kind) => [kind, new Set<string>()]));
  readonly #offsets = new Map<string, number>();
  #wakeUps = 0;

  constructor(world: TwoSites) {
    this.#world = world;
  }

  restart(sites: readonly SiteName[]): void {
    const world = this.#world;
    world.kill(HOST);
    world
      .machine(HOST)
      .start((io) => void this.#run(io, clientOf(world, io, sites)).catch((error) => world.scheduler.fail(error)));
  }

  pause(): void {
    this.#world.machine(HOST).pause();
  }

  resume(): void {
    this.#wakeUps++;
    this.#world.machine(HOST).resume();
  }

  /** The kinds that lack some of these bodies. */
  lacking(bodies: readonly string[]): Kind[] {
    return KINDS.filter(
      (kind) => !(this.isSlow && kind === 'slowPull') && bodies.some((body) => !this.#seen.get(kind)?.has(body)),
    );
  }

  async #run(io: Io, client: LedgerClient): Promise<void> {
    const optionsOf = (group: Kind) =>
      ({ group, topic: EVENTS, consumeFromWhere: 'first', handler: this.#handler(group) }) as const;
    const broadcasting = {
      messageModel: 'broadcasting',
      instanceName: 'one',
      persistConsumerOffsetIntervalMs: 500,
    } as const;
    const ownStore: OffsetStore = {
      load: async (_owner, queues) => queues.map(({ queueId }) => this.#offsets.get(`ownStore ${queueId}`) ?? -1),
      save: async (_owner, offsets) => {
        for (const { queueId, offset } of offsets) this.#offsets.set(`ownStore ${queueId}`, offset);
      },
    };
    const consumers = [
      client.consumer(optionsOf('stream')),
      client.consumer({ ...optionsOf('ordered'), ordered: true }),
      client.consumer({ ...optionsOf('ownStore'), ...broadcasting, offsetStore: ownStore }),
      client.consumer({ ...optionsOf('brokerStore'), ...broadcasting, offsetStore: 'broker' }),
    ];
    await Promise.all([
      ...consumers.map((consumer) => insist(io, () => consumer.start())),
      insist(io, () => client.jobs(EVENTS).work(this.#handler('worker'), { invisibleMs: 5_000 })),
      ...QUEUE_IDS.flatMap((queueId) => [
        this.#pull(io, client, 'pull', queueId),
        this.#pull(io, client, 'slowPull', queueId),
      ]),
    ]);
  }

  #handler(kind: Kind): (message: ReceivedMessage, context?: { readonly fencingToken: number }) => void {
    return (message, context) => {
      this.#seen.get(kind)?.add(message.text());
      if (kind === 'ordered') this.tokens.set(message.text(), context?.fencingToken ?? 0);
    };
  }

  async #pull(io: Io, client: LedgerClient, kind: Kind, queueId: number): Promise<never> {
    const [puller, queue, key] = [
      client.pullConsumer(),
      { topic: EVENTS, brokerName: 'a', queueId },
      `${kind} ${queueId}`,
    ];
    for (let wakeUps = -1; ; await sleep(io, 200)) {
      const isSlow = kind === 'slowPull' && this.isSlow;
      if (isSlow && wakeUps === this.#wakeUps) continue;
      wakeUps = this.#wakeUps;
      const pulled = await insist(io, () =>
        puller.pull(queue, this.#offsets.get(key) ?? 0, { maxMessages: isSlow ? 1 : 32 }),
      );
      for (const message of pulled.messages) this.#handler(kind)(message);
      this.#offsets.set(key, pulled.nextOffset);
    }
  }
}
