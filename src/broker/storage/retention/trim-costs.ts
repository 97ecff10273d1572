import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import type { WaitingReferences } from '../../sending/delay/waiting-references.ts';
import type { DiskGuard } from './disk-guard.ts';
import { RetentionPlanner } from './extended/retention-planner.ts';
import { areShort, type Cost, type Disks, type Extent, needsSpace } from './plan.ts';
import { RelocationScan } from './relocation/relocation-scan.ts';

/**
 * A cost is measured again after this multiple of the time that it took. Millions of delayed messages can pin the log
 * for weeks, and must not be read at every check. Full disks cannot wait as long.
 */
const REMEMBERED_FACTOR = { roomy: 200, short: 10 } as const;
const MAX_REMEMBERED_MS = 3_600_000;

/** A cost, with the conditions under which it stays valid. */
interface Measured {
  readonly cost: Cost;
  readonly endedMs: number;
  readonly tookMs: number;
  readonly startPosition: number;
  readonly retentionChanges: number;
  readonly disks: Disks;
}

/**
 * Answers the plan's question what a trim would have to copy besides backlogs (`Cost` in `plan.ts`): delayed messages,
 * open transactions, recent deliveries, extended retentions and unread topics. It runs at the leader, and reads indexes
 * and headers, but no bodies.
 */
export class TrimCosts {
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  readonly #disks: DiskGuard;
  readonly #planner: RetentionPlanner;
  #measured: Measured[] = [];

  constructor(context: BrokerContext, references: WaitingReferences, disks: DiskGuard) {
    this.#context = context;
    this.#references = references;
    this.#disks = disks;
    this.#planner = new RetentionPlanner(context, references);
  }

  /** The costs that need not be measured again yet. */
  remembered(now: Disks): Cost[] {
    const { clock, state } = this.#context;
    const factor = areShort(now) ? REMEMBERED_FACTOR.short : REMEMBERED_FACTOR.roomy;
    this.#measured = this.#measured.filter(
      ({ cost, endedMs, tookMs, startPosition, retentionChanges, disks }) =>
        clock.monotonicMs() - endedMs < Math.min(factor * tookMs, MAX_REMEMBERED_MS) &&
        startPosition === state.startPosition() &&
        areShort(disks) === areShort(now) &&
        needsSpace(disks) === needsSpace(now) &&
        // If an operator lowers a retention or deletes the topic that pins the log, the next check must see that.
        retentionChanges === state.retentions.changes &&
        (cost.waitingTopic === '' || state.topics.named(cost.waitingTopic) !== undefined),
    );
    return this.#measured.map(({ cost }) => cost);
  }

  /** @param backlogUnits retained units that backlogs take; extended retentions get the rest */
  async measure({ position, queuesFrom }: Extent, backlogUnits: number, disks: Disks): Promise<Cost> {
    const { clock, state } = this.#context;
    const validFor = {
      startPosition: state.startPosition(),
      retentionChanges: state.retentions.changes,
      disks,
    };
    const beganMs = clock.monotonicMs();
    const scan = new RelocationScan(this.#context, this.#references, position, queuesFrom, !needsSpace(disks));
    const needed = await scan.cost();
    const extended = await this.#planner.plan(position, queuesFrom, {
      maxUnits: StateLimits.maxRetainedUnits - backlogUnits,
      unreadBytes: areShort(disks) ? 0 : this.#disks.defaultQuotaBytes,
    });
    const { bytes: extendedBytes, resultBytes, unreadBytes, surplusBytes } = extended;
    const cost = { position, queuesFrom, ...needed, extendedBytes, resultBytes, unreadBytes, surplusBytes };
    const endedMs = clock.monotonicMs();
    this.#measured.push({ cost, endedMs, tookMs: endedMs - beganMs, ...validFor });
    return cost;
  }
}
