import { hostPort } from '../../base/host-port.ts';
import type { Clock } from '../../io/clock.ts';
import type { EventName, ReportEvent } from '../../metrics/events.ts';
import { MAX_REPLICAS } from '../../raft/quorum.ts';
import type { PeerIdentity } from '../../replica/membership/formation.ts';
import type { Duplicate } from '../../replica/peers/peer-links.ts';

/** A conflict that persists is logged and counted again after this time, so that its alert stays active. */
const AGAIN_MS = 60_000;
/** A conflict has ended when it was not seen for this long. */
const ENDED_MS = 5_000;

export interface PeerConflictPorts {
  /** Counts a conflict for the alert. */
  conflict(): void;
  readonly event: ReportEvent;
}

/** Reports processes that claim the place of a member: in the log, to the alert, and in the replica's status. */
export class PeerConflicts {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #ports: PeerConflictPorts;
  /** The last conflict of each replica id. */
  readonly #conflicts = new Map<
    number,
    { readonly reason: string; readonly seenMs: number; readonly reportedMs: number }
  >();
  #refusedMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'monotonicMs'>, ports: PeerConflictPorts) {
    this.#clock = clock;
    this.#ports = ports;
  }

  duplicate({ peer, address, other }: Duplicate): void {
    const reason = `replica ${peer} runs twice: the member answers at ${address}, and a second process connects from ${other}. The second one is refused; its machine or data directory is probably a copy. Stop it`;
    this.#seen('replica runs twice', peer, reason);
  }

  refusedAsDuplicate(ownId: number, by: number): void {
    this.#refusedMs = this.#clock.monotonicMs();
    const reason = `replica ${ownId} runs twice, and replica ${by} refuses this process: another one answers at the member's address. This machine or data directory is probably a copy. Stop this process`;
    this.#seen('replica runs twice', ownId, reason);
  }

  /** Whether a peer currently refuses this process as the second one under its id. */
  get isDuplicate(): boolean {
    return this.#clock.monotonicMs() - this.#refusedMs < ENDED_MS;
  }

  recovered({ replicaId, host, port }: PeerIdentity): void {
    const place = host === undefined || port === undefined ? '' : ` at ${hostPort(host, port)}`;
    const reason = `replica ${replicaId}${place} was started after 'raft recover' and is refused. If it is a copy or a mistake, stop it. If the recovery is meant, stop the former members and empty their data directories`;
    this.#seen('recovered replica refused', replicaId, reason);
  }

  /** Descriptions of the conflicts that persist. */
  current(): string[] {
    const nowMs = this.#clock.monotonicMs();
    return [...this.#conflicts.values()].filter(({ seenMs }) => nowMs - seenMs < ENDED_MS).map(({ reason }) => reason);
  }

  #seen(name: EventName, peer: number, reason: string): void {
    if (peer > MAX_REPLICAS) return;
    const seenMs = this.#clock.monotonicMs();
    const reportedMs = this.#conflicts.get(peer)?.reportedMs ?? Number.NEGATIVE_INFINITY;
    const isDue = seenMs - reportedMs >= AGAIN_MS;
    this.#conflicts.set(peer, { reason, seenMs, reportedMs: isDue ? seenMs : reportedMs });
    if (!isDue) return;
    this.#ports.conflict();
    this.#ports.event(name, { peer, reason });
  }
}
