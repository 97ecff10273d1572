import { atOnce, type Budget, NO_LIMIT, type Task } from '../../../../base/task.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { type QueueState, queueIdOf, type Topics, topicIdOf } from '../../../admin/topics/state/topics.ts';
import type { KeptResultTable } from '../../../jobs/kept-results/state.ts';
import type { PopTable } from '../../../jobs/pop/state/pop-table.ts';
import type { Timers } from '../../../sending/delay/state/timers.ts';
import type { Transactions } from '../../../sending/transactions/state/transactions.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { StateContext } from '../../../state/state-context.ts';
import { type CommandHandler, type CommandResult, refused } from '../../../state/state-table.ts';
import type { Backlogs } from '../backlog/state/backlogs.ts';
import type { Drops, Losses } from '../backlog/state/drops.ts';
import type { RetainedMessages } from '../extended/state/retained-messages.ts';
import type { RetainedTrim } from '../extended/state/retained-trim.ts';
import type { GapTable } from '../gaps/state/gap-table.ts';
import type { PinnedSegments } from '../relocation/state/pinned-segments.ts';
import type { RelocatedBatches } from '../relocation/state/relocated-batches.ts';
import { LOST, type TRIM_COMMANDS, type TrimReason, UNCHECKED } from './commands.ts';
import type { Segments } from './segments.ts';

/** The state that a trim of the log changes or has to respect. */
interface Tables extends StateContext {
  readonly segments: Segments;
  readonly relocated: RelocatedBatches;
  readonly pinned: PinnedSegments;
  readonly retained: RetainedMessages;
  readonly backlogs: Backlogs;
  readonly drops: Drops;
  readonly gaps: GapTable;
  readonly topics: Topics;
  readonly timers: Timers;
  readonly transactions: Transactions;
  readonly keptResults: KeptResultTable;
  readonly pop: PopTable;
}

type TrimCommand = CommandsIn<typeof TRIM_COMMANDS>;

/** What a trim would do to the messages of queues. */
interface Effect {
  readonly retained: RetainedTrim;
  readonly losses: Losses;
}

const DONE: CommandResult = { error: 0, results: [] };
/**
 * The trim point before which queues lose their messages. It can lie after the log's new start (`Extent` in
 * `../plan.ts`).
 */
const expiredOf = (command: TrimCommand): number => ('expired' in command ? command.expired : command.position);

function reasonOf(command: TrimCommand): TrimReason {
  if ('cause' in command) return command;
  return command.type === 'trimLost' ? LOST : UNCHECKED;
}

/** Trims the log at apply, so that all replicas make the same trims, refuse the same ones, and count the same drops. */
export class LogTrims implements CommandHandler<typeof TRIM_COMMANDS> {
  readonly #tables: Tables;
  /** Result of the last preparation, and the index of its entry. Not part of the state. */
  #prepared: { readonly index: number; readonly effect: Effect } | null = null;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** Whether no pending reference, no retained delivery and no extended retention needs the log before `position`. */
  mayTrim(position: number): boolean {
    const { retained, pinned } = this.#tables;
    return pinned.allows(position) && !this.hasPendingBefore(position) && !retained.isAtWork;
  }

  /** Whether delayed messages, waiting retries or open transactions need the log before `position`. */
  hasPendingBefore(position: number): boolean {
    const { timers, transactions } = this.#tables;
    return timers.referenceCounts.referBefore(position) || transactions.halfMessages.referBefore(position);
  }

  /** Must be called when the state is replaced, or changes between two entries. */
  clear(): void {
    this.#prepared = null;
  }

  /**
   * Does the long work of a trim over several turns before its entry is applied, so that handle() is short. It changes
   * no replicated state.
   */
  prepare(command: TrimCommand, index: number, budget: Budget, logTimeMs: number): Task | null {
    // A trim that will be refused, or was made already, needs no scan.
    if (!this.#isAllowed(command) || !this.#tables.segments.isStart(command.position)) return null;
    return this.#prepare(command, index, budget, logTimeMs);
  }

  handle(command: TrimCommand, { index, logTimeMs }: AppliedEntry): CommandResult {
    const { segments, relocated, pinned, retained, drops, timers } = this.#tables;
    const { position } = command;
    const prepared = this.#prepared?.index === index ? this.#prepared.effect : null;
    this.#prepared = null;

    // The log before `position` was referred to after the proposal.
    if (!this.#isAllowed(command) || this.#hasLostTrimPoint(command)) return refused('NOT_READY');
    // A second proposal of the same trim, or one of an earlier leader, finds nothing to do.
    if (!segments.isStart(position)) return DONE;

    const { losses, retained: rest } = prepared ?? atOnce(this.#effectOf(command, logTimeMs, NO_LIMIT));
    const { cause, isForced } = reasonOf(command);
    // A group has begun or moved back since the leader's plan, or a policy has changed.
    if (losses.includeKept && !isForced) return refused('FENCED');

    relocated.trim(position);
    if (command.type === 'cut') segments.trim(position);
    else segments.trimRelocated(position, expiredOf(command), (topic) => timers.waitIn(topic));
    retained.trim(rest);
    this.#tables.gaps.trimmed();
    pinned.trim(position);
    timers.trimmed(position, command.type === 'trimLost' ? command.timers : null);
    this.#tables.keptResults.trimmed(position, logTimeMs);
    this.#tables.pop.skipped.trimmed();
    // Only this kind of trim removes bytes that open transactions need.
    if (command.type === 'trimLost') this.#tables.transactions.rollBackBefore(position, logTimeMs);

    drops.record(losses, cause, logTimeMs);
    return losses.messages === 0 ? DONE : { error: 0, results: [losses.messages] };
  }

  #isAllowed(command: TrimCommand): boolean {
    if (command.type === 'trimLost') return true;
    if (command.type === 'cut') return this.mayTrim(command.position);
    return this.#tables.relocated.mayTrim(command.position, command.asOf);
  }

  /**
   * Whether one of the command's trim points was merged away (`merging.ts`) after the leader's plan. The trim cannot
   * use another trim point, because its copies were made for this one.
   */
  #hasLostTrimPoint(command: TrimCommand): boolean {
    const { segments } = this.#tables;
    const isMerged = (position: number): boolean => segments.bases.includes(position) && !segments.isStart(position);
    return isMerged(command.position) || isMerged(expiredOf(command));
  }

  *#prepare(command: TrimCommand, index: number, budget: Budget, logTimeMs: number): Task {
    const { relocated, segments } = this.#tables;
    yield* segments.prepareTrim(command.position, expiredOf(command), budget);
    yield* relocated.prepareTrim(command.position, index, budget);

    // A segment can begin between preparation and apply. Recording it leaves the first offsets unchanged only if the
    // segment at `expired` is recorded already.
    if (!segments.isStart(expiredOf(command))) return;

    const effect = yield* this.#effectOf(command, logTimeMs, budget);
    this.#prepared = { index, effect };
  }

  /** Computes the effect of a trim without changing the state. */
  *#effectOf(command: TrimCommand, logTimeMs: number, budget: Budget): Task<Effect> {
    const { backlogs, featureLevel, segments, timers } = this.#tables;
    const { position } = command;
    const moment = { logTimeMs, upTo: expiredOf(command) };
    const logMinOffsetOf = segments.afterTrimRelocated(position, expiredOf(command), (topic) => timers.waitIn(topic));

    const kept = yield* backlogs.keptOffsets(moment, budget);
    const retained = yield* this.#tables.retained.after({ position, logTimeMs, logMinOffsetOf, kept }, budget);
    const losses = this.#tables.drops.newLosses();
    if (featureLevel < LevelOf.keptBacklogs) return { retained, losses };

    const minOffsetOf = (queue: QueueState): number => {
      const copies = retained.rests.has(queue) ? retained.rests.get(queue) : queue.retained;
      return Math.min(logMinOffsetOf(queue), copies?.begin ?? Number.POSITIVE_INFINITY);
    };
    yield* backlogs.each(moment, budget, (backlog) => {
      const count = backlogs.countBefore(backlog, minOffsetOf(backlog.queue));
      losses.add(backlog, count);
    });
    if (featureLevel < LevelOf.retentionDrops) return { retained, losses };

    const wanted = new Map(retained.crowdedOut);
    for (const [queue, from] of this.#abandonedBy(command, logTimeMs)) {
      wanted.set(queue, Math.min(from, wanted.get(queue) ?? from));
      if (budget.shouldYield(1)) yield;
    }

    for (const [queue, from] of wanted) {
      const count = queue.countBetween(Math.max(from, queue.minOffset), minOffsetOf(queue));
      losses.addExtended(queue, count);
      if (budget.shouldYield(1)) yield;
    }
    return { retained, losses };
  }

  /** The queues whose extended retention a trim may end early, each with the first offset that was to stay. */
  *#abandonedBy(command: TrimCommand, logTimeMs: number): Iterable<readonly [QueueState, number]> {
    const { retained, topics } = this.#tables;
    if (command.type === 'trimLost') yield* retained.youngOffsets(logTimeMs);
    if (command.type !== 'trimAbandoning') return;

    for (let at = 0; at < command.wanted.length; at += 2) {
      const key = command.wanted[at] as number;
      const queue = topics.queue(topicIdOf(key), queueIdOf(key));
      if (queue !== undefined) yield [queue, command.wanted[at + 1] as number];
    }
  }
}
