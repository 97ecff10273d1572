import type { Clock } from '../../io/clock.ts';
import { sleep } from '../../io/waits.ts';
import { verifyPeerRun } from '../../log/recovery/log-patch.ts';
import type { Log } from '../../log/types.ts';
import type { ReplicaId } from '../../raft/types.ts';
import { RepairKind, RepairStatus } from '../repair/repair-frames.ts';
import type { RepairPeers } from '../repair/repair-peers.ts';

/** Pause between two rounds over the peers. */
const RETRY_MS = 500;
/**
 * After it has found a peer with the missing groups, this replica waits this long for a leader, and then restarts. To
 * that, each replica adds up to (STAGGERS - 1) × STAGGER_MS.
 */
const TIMEOUT_MS = 8_000;
const STAGGERS = 5;
const STAGGER_MS = 3_000;

export interface LogRemainderPorts {
  readonly clock: Clock;
  readonly log: Pick<
    Log,
    'lastIndex' | 'lastTerm' | 'lastChecksum' | 'lastLogTimeMs' | 'endPosition' | 'recovery' | 'verifier'
  >;
  readonly peers: Pick<RepairPeers, 'ask' | 'reachable'>;
  /** All other voters. */
  others(): readonly ReplicaId[];
  /** Peers that answered during recovery and did not have the missing groups. */
  readonly asked: ReadonlySet<ReplicaId>;
}

/**
 * Whole groups behind the damage at which this log ends (under a vote floor). They may be the last good copy of
 * acknowledged entries. During recovery, no reachable peer had the missing groups that connect them to the log. Until
 * every other voter has been asked, this replica must not report that it lacks these entries.
 */
export class LogRemainder {
  readonly #ports: LogRemainderPorts;
  readonly #without: Set<ReplicaId>;
  readonly #endPosition: number;
  #stopped = false;

  constructor(ports: LogRemainderPorts) {
    this.#ports = ports;
    this.#without = new Set(ports.asked);
    this.#endPosition = ports.log.endPosition;
  }

  /** Whether these groups may still become a part of the log. */
  get isOpen(): boolean {
    const { log, others } = this.#ports;
    if (log.recovery.laterIndex === 0 || log.endPosition !== this.#endPosition) return false;
    return !others().every((id) => this.#without.has(id));
  }

  /**
   * Runs until no other voter can have the missing groups. A running log is repaired only up to its end, so only a
   * restart can fetch them: rejects when this replica should restart.
   */
  async watch(): Promise<void> {
    const { clock, others } = this.#ports;
    // A peer that has the groups may soon lead, or may be under repair. Different delays keep two waiting replicas from
    // stopping together.
    const stagger = others().reduce((sum, id) => sum + id, 0) % STAGGERS;
    const timeoutMs = TIMEOUT_MS + stagger * STAGGER_MS;

    let sinceMs = Number.POSITIVE_INFINITY;
    while (this.isOpen && !this.#stopped) {
      const peer = await this.#look();
      sinceMs = peer === null ? Number.POSITIVE_INFINITY : Math.min(sinceMs, clock.monotonicMs());
      if (this.isOpen && clock.monotonicMs() - sinceMs >= timeoutMs) {
        throw new Error(
          `entries are missing before the end of this log, and replica ${peer} has them: this replica stops, and fetches them at its next start`,
        );
      }

      await sleep(clock, RETRY_MS);
    }
  }

  stop(): void {
    this.#stopped = true;
  }

  /** @returns a peer that has the groups after the log's end; null: none so far */
  async #look(): Promise<ReplicaId | null> {
    const { log, peers } = this.#ports;
    for (const peer of peers.reachable) {
      if (!this.isOpen) return null;
      if (this.#without.has(peer)) continue;

      const cursor = {
        index: log.lastIndex,
        endPosition: log.endPosition,
        previousChecksum: log.lastChecksum,
        term: log.lastTerm,
        logTimeMs: log.lastLogTimeMs,
      };
      const answer = await peers.ask(peer, RepairKind.groups, cursor.index + 1, cursor.endPosition);
      if (answer === null || answer.status === RepairStatus.busy || !this.isOpen) continue;

      const continuesLog =
        answer.status === RepairStatus.ok &&
        verifyPeerRun(answer.bytes, cursor, log.verifier.segmentBytes, Number.MAX_SAFE_INTEGER) !== null;
      if (continuesLog) return peer;

      this.#without.add(peer);
    }
    return null;
  }
}
