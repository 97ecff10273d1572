import { hostPort } from '../../base/host-port.ts';
import type { Clock } from '../../io/clock.ts';
import type { EventFields, EventName, ReportEvent } from '../../metrics/events.ts';
import type { GossipRouting } from '../../routing/gossip-routing.ts';
import type { HostPort } from '../../routing/records.ts';

/** Silence is reported after this time. When a whole cluster starts, its brokers find each other within seconds. */
const SILENT_MS = 30_000;

export interface SilencePorts {
  /** The other replicas of the group, with their peer ports. */
  replicas(): readonly (HostPort & { readonly replicaId: number })[];
  /** Whether there is a TCP connection to that replica. */
  linked(replicaId: number): boolean;
  readonly event: ReportEvent;
}

/**
 * Detects that this broker is cut off from gossip, which nothing else shows: its seeds are wrong or gone, or UDP is
 * blocked while TCP works. Each problem is reported once, until it has ended.
 */
export class GossipSilence {
  readonly #clock: Clock;
  readonly #routing: GossipRouting;
  readonly #brokerName: string;
  readonly #seeds: readonly HostPort[];
  readonly #ports: SilencePorts;
  /** Current problems, by kind or replica. */
  readonly #silent = new Map<string, { readonly sinceMs: number; said: boolean }>();

  constructor(
    clock: Clock,
    routing: GossipRouting,
    brokerName: string,
    seeds: readonly HostPort[],
    ports: SilencePorts,
  ) {
    this.#clock = clock;
    this.#routing = routing;
    this.#brokerName = brokerName;
    this.#seeds = seeds;
    this.#ports = ports;
  }

  /** Checks all seeds and replicas, and updates the count for the metric. */
  check(): void {
    const { contacts, counts, members, own } = this.#routing.gossip;
    const from = hostPort(own.record.address.host, own.record.address.port);
    let silent = 0;
    // One seed that answers is enough to find the cluster.
    const isAlone = this.#seeds.length > 0 && !this.#seeds.some((seed) => contacts.hasAnswered(seed));
    const seeds = this.#seeds.map(({ host, port }) => hostPort(host, port)).join(',');
    if (
      this.#lasts('seeds', isAlone, 'no seed answers', {
        seeds,
        own: from,
        check: 'addresses, UDP, clusterId and peerSecret',
      })
    )
      silent++;
    for (const { replicaId, host, port } of this.#ports.replicas()) {
      const member = members.find({ brokerName: this.#brokerName, replicaId });
      const isDeaf = this.#ports.linked(replicaId) && (member === undefined || member.state === 'dead');
      const fields = { peer: replicaId, address: hostPort(host, port), own: from, check: 'is UDP blocked? TCP works' };
      if (this.#lasts(`replica ${replicaId}`, isDeaf, 'replica does not answer by UDP', fields)) silent++;
    }
    counts.silent = silent;
  }

  #lasts(key: string, isSilent: boolean, name: EventName, fields: EventFields): boolean {
    if (!isSilent) {
      this.#silent.delete(key);
      return false;
    }
    const nowMs = this.#clock.monotonicMs();
    const found = this.#silent.getOrInsert(key, { sinceMs: nowMs, said: false });
    if (nowMs - found.sinceMs < SILENT_MS) return false;
    if (!found.said) this.#ports.event(name, fields);
    found.said = true;
    return true;
  }
}
