import type { Clock } from '../../io/clock.ts';
import { sleep } from '../../io/waits.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { ReplicaId } from '../../raft/types.ts';
import { RepairKind, RepairStatus } from '../repair/repair-frames.ts';
import type { RepairPeers } from '../repair/repair-peers.ts';

const ASK_INTERVAL_MS = 500;

/** End of a log, or a vote floor. Compared like candidates' logs: by term, then by index (Raft paper, 5.4.1). */
export interface LogEnd {
  /** 0 = empty log, or no floor. */
  readonly index: number;
  /** 0 = unknown: compared by index alone. */
  readonly term: number;
}

const NOTHING: LogEnd = { index: 0, term: 0 };

export function reaches(end: LogEnd, floor: LogEnd): boolean {
  if (floor.term === 0) return end.index >= floor.index;
  return end.term > floor.term || (end.term === floor.term && end.index >= floor.index);
}

export interface VoteFloorPorts {
  readonly clock: Clock;
  readonly peers: Pick<RepairPeers, 'ask' | 'reachable'>;
  /** All other voters. */
  others(): readonly ReplicaId[];
  readonly onEvent: ReportEvent;
}

/** The replica whose log ends below a floor. */
export interface FloorHolder {
  /** The current floor; index 0: a leader has lifted it. */
  floor(): LogEnd;
  end(): LogEnd;
  lower(floor: LogEnd): void;
}

/**
 * Lowers the vote floor that damage in the last write has left. When every other voter has answered and no log reaches
 * the floor, no majority ever had the entries up to it: the floor drops to the best of those logs, and is lifted when
 * none has more than this replica. A leader that overwrites the damage lifts it, too. So a group of one, or one whose
 * other replicas are behind, does not wait for entries that cannot come.
 */
export class VoteFloorQuestion {
  readonly #ports: VoteFloorPorts;
  #stopped = false;

  constructor(ports: VoteFloorPorts) {
    this.#ports = ports;
  }

  /** Asks until the floor is lifted. */
  async ask({ floor: current, end, lower }: FloorHolder): Promise<void> {
    const { clock, onEvent, others } = this.#ports;
    let waits = false;
    while (!this.#stopped) {
      const floor = current();
      if (floor.index === 0) return;

      const below = await this.#below(floor);
      if (this.#stopped || current().index !== floor.index) continue;

      if (others().every((id) => below.has(id))) {
        const ends = [...below.values()];
        const best = ends.reduce((highest, one) => (reaches(one, highest) ? one : highest), NOTHING);
        // While another log has more, the floor must stay: this replica may have lost acknowledged entries that are in
        // that log, and without a floor it could vote for a replica that lacks them.
        const next = reaches(end(), best) ? NOTHING : best;
        const change = { index: floor.index, to: next.index };
        onEvent(next.index === 0 ? 'vote floor lifted' : 'vote floor lowered', change);
        lower(next);
      } else if (!waits) {
        waits = true;
        onEvent('vote floor waits', { index: floor.index, heard: below.size, of: others().length });
      }

      await sleep(clock, ASK_INTERVAL_MS);
    }
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Peers that answered and do not reach the floor, with the ends of their logs. */
  async #below(floor: LogEnd): Promise<Map<ReplicaId, LogEnd>> {
    const { peers } = this.#ports;
    const below = new Map<ReplicaId, LogEnd>();
    const answers = peers.reachable.map(async (peer) => {
      const answer = await peers.ask(peer, RepairKind.floor, floor.index, floor.term);
      if (answer?.status === RepairStatus.missing) below.set(peer, { index: answer.a, term: answer.b });
    });

    await Promise.all(answers);
    return below;
  }
}
