import type { ClientOptions } from '../options.ts';
import { Destination, type DestinationOwner, type Greeting } from './destination.ts';
import { type ClientIo, type Link, type LinkEvents, type LinkOptions, NO_RELAYS } from './link.ts';

const NOT_DIRECT = 'cannot be reached directly';

/** Warnings are only text. Whether this one says that a replica needs a relay. */
export const isRelayWarning = (text: string): boolean => text.includes(NOT_DIRECT);

export interface ConnectionsOptions {
  /** Uses TLS for all addresses, also for those that brokers announce as ws:// */
  readonly usesTls: boolean;
  /** The addresses that the program gave. The brokers there define the cluster, and only they are asked to relay. */
  readonly seeds: readonly string[];
  readonly relay: NonNullable<ClientOptions['relay']>;
  /** Called at most twice: when no seed can relay, and when the first relay is used. */
  warn(text: string): void;
}

const DIRECT: ConnectionsOptions = { usesTls: false, seeds: [], relay: 'never', warn: () => undefined };

/**
 * The links of the client, one in use for each broker address. Their number is bounded by the size of the cluster,
 * since addresses come only from the seeds and from routes.
 */
export class Connections {
  readonly #options: ConnectionsOptions;
  readonly #seeds: readonly string[];
  /** The seeds that no replica has advertised as its own address. */
  readonly #balanced: Set<string>;
  readonly #owner: DestinationOwner;
  readonly #destinations = new Map<string, Destination>();
  readonly #warned = new Set<'relayed' | 'stranded'>();
  #closed = false;

  constructor(io: ClientIo, linkOptions: LinkOptions, events: LinkEvents, options = DIRECT) {
    this.#options = options;
    this.#seeds = options.seeds.map((seed) => this.#addressOf(seed));
    this.#balanced = new Set(this.#seeds);
    this.#owner = {
      io,
      options: { ...linkOptions, balanced: this.#balanced },
      events,
      entries: () => this.#entries(),
      objection: ({ endpoint }, greeting) => (this.#seeds.includes(endpoint) ? null : this.#objection(greeting)),
      isOutside: () => [...this.#destinations.values()].every(({ mayRelay, isUnreached }) => !mayRelay || isUnreached),
      onIndirect: (destination, entry) => this.#warn(destination, entry),
    };
  }

  /** Returns the link to an address. Dials if it is not connected. It may be another link at the next call. */
  to(announced: string): Link {
    return this.#destination(announced).link;
  }

  /** Dials an address that a route contains. Only such an address can be relayed. */
  advertised(announced: string, isLeader: boolean): void {
    const destination = this.#destination(announced);
    this.#balanced.delete(destination.endpoint);
    this.allowRelay(announced);
    destination.setLeader(isLeader);
  }

  /** @param announced the address of a replica */
  allowRelay(announced: string): void {
    if (this.#options.relay === 'auto') this.#destination(announced).allowRelay();
  }

  /** The routes name another leader than the replica at this address, which they may not even contain any more. */
  deposed(announced: string): void {
    this.#destinations.get(this.#addressOf(announced))?.setLeader(false);
  }

  /** Returns the link to an address once it is ready, or its last dial has failed, or after `timeoutMs`. */
  settled(announced: string, timeoutMs: number): Promise<Link> {
    const destination = this.#destination(announced);
    return new Promise((resolve) => destination.whenSettled(timeoutMs, () => resolve(destination.link)));
  }

  get all(): readonly Link[] {
    return [...this.#destinations.values()].map(({ link }) => link);
  }

  /** Closes and forgets the links to all other addresses, unless `isKept` says otherwise. */
  retain(announced: ReadonlySet<string>, isKept?: (destination: Destination) => boolean): void {
    const endpoints = new Set([...announced].map((endpoint) => this.#addressOf(endpoint)));
    for (const [endpoint, destination] of this.#destinations) {
      if (endpoints.has(endpoint) || isKept?.(destination)) continue;
      this.#destinations.delete(endpoint);
      destination.close(true);
    }
  }

  close(): void {
    this.#closed = true;
    for (const destination of this.#destinations.values()) destination.close();
    this.#destinations.clear();
  }

  #destination(announced: string): Destination {
    const endpoint = this.#addressOf(announced);
    let destination = this.#destinations.get(endpoint);
    if (destination === undefined) {
      const isAlwaysRelayed = this.#options.relay === 'always' && !this.#seeds.includes(endpoint);
      destination = new Destination(endpoint, this.#owner, isAlwaysRelayed, this.#destinations.size);
      // After close(), callers get a link that never dials: a new connection would outlive the client.
      if (this.#closed) destination.close();
      else this.#destinations.set(endpoint, destination);
    }
    destination.link.connect();
    return destination;
  }

  #addressOf(announced: string): string {
    return this.#options.usesTls ? announced.replace(/^ws:/i, 'wss:') : announced;
  }

  /** Prefers connected seeds. A client that must relay also asks seeds that cannot, so that its error says why. */
  #entries(): readonly string[] {
    const able = this.#seeds.flatMap((seed) => {
      const destination = this.#destinations.get(seed);
      return destination?.wasDirect === true && destination.greeting?.relays === true ? [destination] : [];
    });
    if (able.length === 0) return this.#options.relay === 'always' ? this.#seeds : [];
    const ready = able.filter(({ link }) => link.ready);
    return (ready.length > 0 ? ready : able).map(({ endpoint }) => endpoint);
  }

  /** An advertised address like 127.0.0.1:7460 may lead to another cluster from here. */
  #objection(greeting: Greeting): string | null {
    const known = [...this.#destinations.values()].flatMap((destination) => destination.greeting ?? []);
    if (known.length === 0 || known.some((other) => areOfOneCluster(other, greeting))) return null;
    return `a broker of another cluster answers there (clusterId ${JSON.stringify(greeting.clusterId)})`;
  }

  #warn({ endpoint, directTrouble }: Destination, entry: string | null): void {
    const kind = entry === null ? 'stranded' : 'relayed';
    if (this.#warned.has(kind)) return;
    this.#warned.add(kind);
    const outcome =
      entry === null
        ? `and at ${this.#seeds.join(', ')} ${NO_RELAYS}`
        : `so ${entry} relays the connections; set the option relay or LEDGERMQ_RELAY to always to skip the direct attempt`;
    this.#options.warn(`the replica at ${endpoint} ${NOT_DIRECT} (${directTrouble}), ${outcome}`);
  }
}

/** Most clusters have the default name. */
function areOfOneCluster(a: Greeting, b: Greeting): boolean {
  if (a.clusterId !== b.clusterId) return false;
  return (
    a.knownBrokers === undefined ||
    b.knownBrokers === undefined ||
    a.knownBrokers.some((one) => b.knownBrokers?.includes(one))
  );
}
