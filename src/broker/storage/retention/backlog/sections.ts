/**
 * A trim makes at least one run (`../extended/state/runs.ts`) for each queue that it copies. With thousands of queues,
 * a few dozen trims would use up the state's units. So the backlog of a queue is divided into a limited number of
 * *sections*, and a trim that needs some of a section copies all of it. That also joins the short runs of earlier
 * trims. With few queues, a section is a single message or a tiny share of the backlog.
 *
 * For example, with sections of 1,024 offsets, a trim that deletes the messages before offset 1,500 copies the backlog
 * up to offset 2,048. The next trims copy nothing of this queue until one passes that offset, or deletes those copies.
 */

import type { QueueState } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { BrokerStateMachine } from '../../../state/state-machine.ts';
import type { RetainedUnit } from '../extended/state/retained-unit.ts';
import { runLimitsOf } from '../extended/state/run-limits.ts';
import type { Gaps } from '../gaps/state/gaps.ts';
import type { KeptOffsets } from './state/backlogs.ts';

/** With fewer sections, the early copies would take too much of the disks. */
const MIN_SECTIONS = 16;

/**
 * The sections of all kept backlogs. The survey (`copy-costs.ts`) and the relocation both use it, so that they agree.
 */
export class BacklogSections {
  readonly #state: BrokerStateMachine;
  readonly #kept: KeptOffsets;
  readonly #gapsOf: (queue: QueueState) => Gaps;
  /**
   * A queue has between half of this number of sections, and all of it. Half of the units are left for the runs of
   * earlier, shorter sections.
   */
  readonly #maxSections: number;

  /** @param gapsOf includes the gaps that are only planned */
  constructor(state: BrokerStateMachine, kept: KeptOffsets, gapsOf: (queue: QueueState) => Gaps) {
    this.#state = state;
    this.#kept = kept;
    this.#gapsOf = gapsOf;
    this.#maxSections = Math.max(MIN_SECTIONS, StateLimits.maxRetainedUnits / 2 / kept.size);
  }

  /** The share of the backlogs that is copied before a trim needs it, at most. */
  get earlyShare(): number {
    return 2 / this.#maxSections;
  }

  /** The offset up to which a queue is copied if a trim needs the messages before `offset`. */
  endOf(queue: QueueState, offset: number): number {
    const length = this.#lengthIn(queue);
    // A section ends at a gap: the finished jobs beyond a trim are not deleted yet, and would be copied.
    const gap = Math.max(offset, this.#gapsOf(queue).firstFrom(offset - 1));
    return Math.min(queue.nextOffset, gap, Math.ceil(offset / length) * length);
  }

  positionsOf(queue: QueueState, units: readonly RetainedUnit[]): number[] {
    return positionsOf(units, this.#lengthIn(queue));
  }

  /**
   * The length of a section, in offsets. Sections begin at its multiples, and it is a power of two, so the sections of
   * a growing backlog contain the earlier ones. It is 1 where runs are limited in time, as for dead letters that
   * expire.
   */
  #lengthIn(queue: QueueState): number {
    if (Number.isFinite(runLimitsOf(queue.topic, this.#state).spanMs)) return 1;
    const from = this.#kept.get(queue) as number;
    const messages = queue.nextOffset - from - this.#gapsOf(queue).countBetween(from, queue.nextOffset);
    return 2 ** Math.ceil(Math.log2(Math.max(1, messages / this.#maxSections)));
  }
}

/**
 * For each unit, the log position whose deletion makes a trim copy the unit again. A run that is shorter than a section
 * is copied together with the oldest such run of its section, so that they are joined.
 * @param length of a section, in offsets
 */
export function positionsOf(units: readonly RetainedUnit[], length: number): number[] {
  const sectionOf = ({ baseOffset }: RetainedUnit): number => Math.floor(baseOffset / length);
  const oldest = new Map<number, number>();
  for (const unit of units)
    if (unit.count < length)
      oldest.set(sectionOf(unit), Math.min(unit.position, oldest.get(sectionOf(unit)) ?? unit.position));
  return units.map((unit) => (unit.count < length ? (oldest.get(sectionOf(unit)) as number) : unit.position));
}

/**
 * The offset at which the copying of a backlog continues. A failed trim may have left copies. If a group has since
 * moved back before them, the copying begins again at that group's offset.
 */
export function firstUncopied({ retained, logMinOffset }: QueueState, keptFrom: number): number {
  return Math.max(keptFrom, logMinOffset, retained !== null && retained.begin <= keptFrom ? retained.end : 0);
}
