import type { Clock } from '../../io/clock.ts';
import { sleep } from '../../io/waits.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { ReplicaId } from '../../raft/types.ts';
import { RepairStopped } from '../repair/repair.ts';
import { RepairKind, RepairStatus } from '../repair/repair-frames.ts';
import type { RepairPeers } from '../repair/repair-peers.ts';

const ASK_INTERVAL_MS = 500;

export interface LeaderQuestionPorts {
  readonly clock: Clock;
  readonly peers: Pick<RepairPeers, 'ask' | 'reachable' | 'isStopped'>;
  readonly onEvent: ReportEvent;
}

/**
 * Waits until another replica leads the group and a majority has just confirmed it. This replica has sent no Raft
 * message since its start, so that majority does not include it: the others have everything that the group
 * acknowledged, and the data here is not needed. Two replicas that have both lost their data wait for each other for
 * ever. That is intended, because a majority is lost then. Rejects with RepairStopped.
 */
export async function untilOthersLead({ clock, peers, onEvent }: LeaderQuestionPorts): Promise<ReplicaId> {
  for (let waits = false; !peers.isStopped; waits = true) {
    const asked = peers.reachable;
    const answers = await Promise.all(asked.map((peer) => peers.ask(peer, RepairKind.leads, 0, 0)));
    const leader = asked.find((_, at) => answers[at]?.status === RepairStatus.ok);
    if (leader !== undefined) return leader;

    if (!waits) onEvent('waits for a majority of the others', { reached: asked.length });
    await sleep(clock, ASK_INTERVAL_MS);
  }

  throw new RepairStopped('stopped');
}
