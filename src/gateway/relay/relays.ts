/**
 * Relays let a client use the whole cluster through one address. docs/internals/protocol.md has the frames.
 *
 *   client ── hello {relay: address}, login ──▶ this broker ── relay: nonce, proof of the client's origin ──▶ replica
 *   client ── hello, login, requests ─────────────────────── forwarded unchanged ─────────────────────────▶ replica
 *
 * The session exists only at the replica. So a relaying broker that dies is a lost connection like any other, and the
 * client's sequence numbers keep order and prevent duplicates. The first login keeps strangers from making a broker
 * dial and buffer for them.
 *
 * The second hop has TLS exactly if the first has. The client checks only the certificate at its endpoint.
 */
import type { PeerSecrets } from '../../config/peer-secrets.ts';
import type { Clock } from '../../io/clock.ts';
import type { FrameConnection, Net } from '../../io/net.ts';
import type { Random } from '../../io/random.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { RelayedClient } from '../../protocol/operations/connection.ts';
import type { RequestBody, ResponseBody } from '../../protocol/operations.ts';
import { ConnectionShares } from '../connection-shares.ts';
import { type Origin, originOf } from './origin.ts';
import { dismiss, Relay, type RelayFailure, type RelayOwner } from './relay.ts';

const NONCE_BYTES = 18;

/** What a broker knows about the replicas of its cluster. Addresses are `host:port`. */
export interface ClusterAddresses {
  /** The advertised address of this broker. */
  readonly own: string;
  /** @returns where this broker reaches the replica with that advertised address; null if its routes have none */
  find(advertised: string): string | null;
  /** See the response of `hello`. */
  knownBrokers(): readonly number[];
}

export interface RelaysOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly random: Random;
  readonly net: Pick<Net, 'dialFrames'>;
  readonly cluster: ClusterAddresses;
  readonly secrets: PeerSecrets;
  /** 0: this broker does not relay, but still accepts the relays of others. */
  readonly maxRelays: number;
}

/** The relays of one broker, and its part in those of others. */
export class Relays {
  readonly bytesTo = { replica: 0, client: 0 };
  readonly failures: Record<RelayFailure, number> = { unknown: 0, unreachable: 0, refused: 0, limit: 0, congested: 0 };
  readonly #options: RelaysOptions;
  readonly #relays = new Set<Relay>();
  readonly #shares: ConnectionShares;
  readonly #owner: RelayOwner;

  constructor(options: RelaysOptions) {
    const { clock, scheduler, net, secrets, maxRelays } = options;
    this.#options = options;
    this.#shares = new ConnectionShares(maxRelays, 'relays (setting maxRelays)');
    this.#owner = {
      clock,
      scheduler,
      net,
      secrets,
      bytesTo: this.bytesTo,
      failed: (failure) => this.failures[failure]++,
      ended: (relay) => {
        this.#relays.delete(relay);
        this.#shares.closed(relay.origin.address);
      },
    };
  }

  get count(): number {
    return this.#relays.size;
  }

  /** Whether the client asks for another replica than this one. */
  isWanted({ relay }: RequestBody<'hello'>): boolean {
    return relay !== undefined && withoutScheme(relay) !== this.#options.cluster.own;
  }

  greeting(hello: RequestBody<'hello'>): Pick<ResponseBody<'hello'>, 'relays' | 'isRelayed' | 'knownBrokers'> {
    const { cluster, maxRelays } = this.#options;
    return {
      relays: maxRelays > 0,
      knownBrokers: cluster.knownBrokers(),
      ...(this.isWanted(hello) ? { isRelayed: true } : {}),
    };
  }

  /**
   * Passes a connection on. The caller answers the client's login in this turn.
   * @returns null if no route has the address, which is usual while a replica is down: the client is then dismissed
   * after that answer
   * @throws LedgerError TOO_MANY
   */
  open(client: FrameConnection, origin: Origin, endpoint: string): Relay | null {
    const refusal = this.#shares.refusal(origin.address);
    if (refusal !== null) {
      this.failures.limit++;
      throw new LedgerError('TOO_MANY', refusal);
    }
    const address = this.#options.cluster.find(withoutScheme(endpoint));
    if (address === null) {
      this.failures.unknown++;
      this.#options.clock.defer(() =>
        dismiss(client, 'the relaying broker knows no running replica with this address'),
      );
      return null;
    }
    // The replica applies its own setting clientTls to the hop, and so to the client.
    const relay = new Relay(this.#owner, client, origin, `${origin.tls === undefined ? 'ws' : 'wss'}://${address}`);
    this.#relays.add(relay);
    this.#shares.opened(origin.address);
    return relay;
  }

  /** Destroys the relays that hold most, until all together hold at most `maxBytes`. */
  relieve(maxBytes: number): void {
    const holding = [...this.#relays]
      .map((relay) => ({ relay, heldBytes: relay.heldBytes }))
      .filter(({ heldBytes }) => heldBytes > 0);
    let totalBytes = holding.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
    for (const { relay, heldBytes } of holding.sort((a, b) => b.heldBytes - a.heldBytes)) {
      if (totalBytes <= maxBytes) return;
      totalBytes -= heldBytes;
      this.failures.congested++;
      relay.destroy();
    }
  }

  /** For a broker that relays a client to this one. */
  nonce(): string {
    const bytes = Buffer.alloc(NONCE_BYTES);
    this.#options.random.fill(bytes);
    return bytes.toString('base64');
  }

  /** See originOf(). */
  originOf(client: RelayedClient, nonce: string, hop: Origin, isEnforced: boolean): Origin {
    return originOf(client, nonce, hop, this.#options.secrets, isEnforced);
  }
}

/** A client with TLS writes wss:// for every address. */
export const withoutScheme = (endpoint: string): string => endpoint.replace(/^wss?:\/\//i, '');
