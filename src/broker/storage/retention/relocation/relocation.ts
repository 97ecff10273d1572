import { LedgerError } from '../../../../protocol/errors.ts';
import { KEPT_KINDS, type KeptKind } from '../../../../protocol/kept-kinds.ts';
import { type QueueState, queueKey } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { StateLimits } from '../../../limits.ts';
import { bucketOf } from '../../../sending/delay/state/timer-wheel.ts';
import type { WaitingReferences } from '../../../sending/delay/waiting-references.ts';
import type { DeliveryReference } from '../../../sending/references/state/delivery.ts';
import type { HalfMessage } from '../../../sending/transactions/state/half-messages.ts';
import { LetterReasons } from '../../../streams/retries/letter-reasons.ts';
import { BacklogSections } from '../backlog/sections.ts';
import type { KeptOffsets } from '../backlog/state/backlogs.ts';
import {
  abandoned,
  firstKept,
  type RetentionPlan,
  RetentionPlanner,
  type RetentionRound,
} from '../extended/retention-planner.ts';
import { gapsOf, type PlannedGaps } from '../gaps/planner.ts';
import type { Copies, Trim } from '../plan.ts';
import { type Copied, type Copier, type Copy, WINDOW_ENTRIES } from './copier.ts';
import { NeededBatches } from './needed-batches.ts';
import { inEntries, isNeeded, type Need } from './needs.ts';
import { type RelocatedUnit, RelocationScan } from './relocation-scan.ts';

/** Maximum number of items in one entry. */
const ITEMS_PER_COMMAND = 1_024;

/** What a pass of retention has decided (`../service.ts`). */
export interface RelocationOrder {
  readonly trim: Trim;
  readonly copies: Copies;
  readonly kept: KeptOffsets;
  readonly gaps: PlannedGaps;
  /** The disks have room, so copies leave out unneeded messages even if that takes more space (`reducedBytes()`). */
  readonly erases: boolean;
  /** The quota of unread topics; 0: they are given up. */
  readonly unreadBytes: number;
}

/** The fields and references of a command that relocates waiting units. */
interface RelocationFields {
  readonly units: number[];
  readonly slices: number[];
  readonly references: DeliveryReference[];
}

/**
 * Prepares one trim: copies what is still needed before it to the log's head, and commits the references to the copies.
 * It copies the messages in queues (backlogs, extended retentions, unread topics), then open transactions, then delayed
 * messages, and last the batches that references point at.
 *
 * `../plan.ts` has decided on the trim, and `../service.ts` proposes it afterwards. A relocation that ends halfway
 * leaves copies without references, which are removed with their segments.
 */
export class Relocation {
  readonly #context: BrokerContext;
  readonly #copier: Copier;
  readonly #order: RelocationOrder;
  readonly #scan: RelocationScan;
  readonly #planner: RetentionPlanner;
  readonly #reasons: LetterReasons;
  /**
   * Batches that references point at: those that the scan finds, and those of references that are applied meanwhile.
   */
  readonly #names = new NeededBatches();
  /** `ExtendedRetentions.changes` when the plan was last found valid. */
  readonly #retentionChanges: number;
  /**
   * The queues whose extended retention this trim may end early, each with the first offset that was to stay. Every
   * entry that can delete such messages counts them as dropped, because the trim may never follow.
   */
  #wanted: ReadonlyMap<QueueState, number> = new Map();
  #hasBegun = false;

  constructor(context: BrokerContext, references: WaitingReferences, copier: Copier, order: RelocationOrder) {
    const { relocated, segments } = context.state;
    const { position, queuesFrom } = order.trim;
    this.#context = context;
    this.#copier = copier;
    this.#order = order;
    this.#retentionChanges = context.state.retentions.changes;
    this.#scan = new RelocationScan(context, references, position, queuesFrom, order.erases);
    this.#planner = new RetentionPlanner(context, references);
    this.#reasons = new LetterReasons(context, references.ranges);
    relocated.onRefer = (name, place, sizeBytes) => {
      if (place >= segments.startPosition && place < position) this.#names.add(name, sizeBytes);
    };
  }

  get copiedBytes(): number {
    return this.#copier.copiedBytes;
  }

  /** The planned copies that are not written yet. */
  get leftBytes(): number {
    return this.#copier.isEnded ? 0 : Math.max(0, this.#order.copies.bytes - this.copiedBytes);
  }

  /** Safe to repeat. */
  end(): void {
    if (this.#copier.isEnded) return;
    this.#copier.end();
    this.#context.state.relocated.onRefer = null;
  }

  /** After copy(): the `wanted` of a trim that ends extended retentions early; empty for any other. */
  get wanted(): number[] {
    return [...this.#wanted].flatMap(([{ topic, queueId }, from]) => [queueKey(topic.id, queueId), from]);
  }

  /**
   * Makes all copies. If apply has refused the trim, a further call copies what has been referred to since.
   * @returns the index up to which no entry needs the removed part any more; 'dueMessages': the trim has to wait for
   * the delivery of delayed messages
   * @throws LedgerError
   */
  async copy(): Promise<{ readonly asOf: number } | 'dueMessages'> {
    for (const step of new Set(KEPT_KINDS.map((kind) => this.#steps[kind])))
      if ((await step()) === false) return 'dueMessages';
    while (this.#names.size > 0) await this.#moveNames();
    return { asOf: this.#context.state.appliedIndex };
  }

  /** One plan covers all messages that lie in queues. */
  readonly #copyQueues = async (): Promise<void> => {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    await this.#scan.names((name, sizeBytes) => this.#names.add(name, sizeBytes));
    if (this.#order.trim.isOverdue && this.#names.size > 0) {
      // The batches that keep their names are copied before the others. Their copies become overdue a period sooner
      // (`../plan.ts`), and the trim that deletes them then must not have to copy the others again.
      while (this.#names.size > 0) await this.#moveNames();
      this.#context.replica.endSegment();
    }

    const extended = await this.#planExtended();
    await this.#thin(extended);
    await this.#retain(await this.#withBacklogs(extended));
  };

  /** The function that copies each kind of message. One that returns false makes the trim wait. */
  readonly #steps: Record<KeptKind, () => Promise<unknown>> = {
    backlogs: this.#copyQueues,
    deadLetters: this.#copyQueues,
    extendedRetentions: this.#copyQueues,
    results: this.#copyQueues,
    openTransactions: () => this.#moveHalfMessages(),
    delayed: () => this.#moveDelayed(),
  };

  async #planExtended(): Promise<RetentionPlan> {
    const { trim, copies, unreadBytes } = this.#order;
    const maxUnits = StateLimits.maxRetainedUnits - copies.backlogUnits;
    const whole = await this.#planner.plan(trim.position, trim.queuesFrom, { maxUnits, unreadBytes });
    const plan = copies.abandonedBytes > 0 ? abandoned(whole) : whole;
    this.#wanted = await this.#planner.wantedOffsets(plan);
    return plan;
  }

  #wantedFrom(queue: QueueState): number {
    return this.#wanted.get(queue) ?? queue.nextOffset;
  }

  /** Deletes the finished jobs that the trim would delete if no older job were unfinished. */
  async #thin(extended: RetentionPlan): Promise<void> {
    const { scheduler, state } = this.#context;
    const { trim, copies, gaps: planned } = this.#order;
    if (copies.backlogUnits === 0 || planned.size === 0) return;
    const ends = await scheduler.run(state.segments.offsetsAt(trim.queuesFrom, scheduler), { priority: 'background' });

    for (const part of partsOf([...planned])) {
      const thinning = part.map(async ([queue, { from, to: limit, gaps }]): Promise<void> => {
        const { topic, queueId, logMinOffset } = queue;
        const to = Math.min(
          limit,
          await firstKept(extended, queue),
          Math.max(logMinOffset, ends.get(topic.id)?.[queueId] ?? 0),
        );
        const isAsPlanned = (): boolean => queue.gaps.countBetween(from, to) >= gaps.countBetween(from, to);
        if (isAsPlanned()) return;

        this.#checkRetentions();
        await this.#copier.commit({
          type: 'thin',
          topicId: topic.id,
          queueId,
          to,
          wantedFrom: this.#wantedFrom(queue),
          cause: trim.cause,
        });
        // The disks may have no room for the further copies.
        if (!isAsPlanned()) throw new LedgerError('FENCED', 'a group has moved back since the plan');
      });
      await Promise.all(thinning);
    }
  }

  async #withBacklogs(plan: RetentionPlan): Promise<RetentionPlan> {
    const { trim, copies, kept, gaps } = this.#order;
    const { position, queuesFrom } = trim;
    if (copies.backlogUnits === 0) return plan;
    const sections = new BacklogSections(this.#context.state, kept, (queue) => gapsOf(queue, gaps));
    return this.#context.scheduler.run(this.#planner.withBacklogs(plan, kept, sections, position, queuesFrom), {
      priority: 'background',
    });
  }

  /**
   * Copies the rounds of a plan. Small rounds share their writes. With a padded write for each of many queues, copies
   * would take far more space than they free.
   */
  async #retain(plan: RetentionPlan): Promise<void> {
    const rounds: RetentionRound[] = [];
    for await (const round of this.#planner.rounds(plan)) {
      const batches = rounds.reduce((sum, { needs }) => sum + needs.length, 0);
      // Two rounds of one queue are never proposed together: if apply refused the first, the second would leave a hole.
      if (batches >= WINDOW_ENTRIES || round.queue === rounds.at(-1)?.queue)
        await this.#retainTogether(rounds.splice(0));
      rounds.push({ ...round, needs: await this.#reasons.addTo(round.queue, round.needs) });
    }
    await this.#retainTogether(rounds);
  }

  async #retainTogether(rounds: readonly RetentionRound[]): Promise<void> {
    const needs = rounds.flatMap((round) => round.needs);
    const copies = await this.#copier.copyNeeded(needs, this.#order.erases);
    this.#checkRetentions();
    await Promise.all(rounds.map((round) => this.#commitRound(round, copies)));
  }

  #commitRound({ queue, needs }: RetentionRound, copies: ReadonlyMap<Need, readonly Copied[]>): Promise<void> {
    const place = { topicId: queue.topic.id, queueId: queue.queueId };
    const references: DeliveryReference[] = [];
    const offsets: number[] = [];
    const logTimesMs: number[] = [];
    for (const need of needs) {
      for (const { reference, skipped } of copies.get(need) as readonly Copied[]) {
        references.push({ ...reference, ...place });
        offsets.push(need.offset + skipped);
        logTimesMs.push(need.logTimeMs);
      }
    }

    const { cause, isForced } = this.#order.trim;
    const fields = { ...place, from: offsets[0] as number, logTimesMs };
    if (queue.gaps.end > fields.from || this.#wanted.has(queue))
      return this.#copier.commit(
        { type: 'retainSome', ...fields, cause, isForced, offsets, wantedFrom: this.#wantedFrom(queue) },
        references,
      );
    return this.#copier.commit({ type: 'retain', ...fields, cause, isForced }, references);
  }

  /**
   * An operator may have extended a retention since the plan. Call this in the turn that proposes a deletion.
   * @throws LedgerError
   */
  #checkRetentions(): void {
    if (this.#context.state.retentions.changes !== this.#retentionChanges)
      throw new LedgerError('FENCED', 'a retention has changed since the plan');
  }

  async #moveHalfMessages(): Promise<void> {
    const halfMessages: HalfMessage[] = [];
    await this.#scan.halfMessages((half) => halfMessages.push(half));
    for (const part of partsOf(halfMessages)) {
      const some = part.map(({ transaction, position, sizeBytes }) => ({ transaction, position, sizeBytes }));
      const copies = await this.#copier.copy(some);
      const halves = some.flatMap(({ transaction, position }) => [
        transaction,
        position,
        (copies.get(position) as Copy).position,
      ]);
      await this.#copier.commit({ type: 'halvesCarry', halves });
    }
  }

  /** @returns false if some messages are due soon, and stay */
  async #moveDelayed(): Promise<boolean> {
    const { levels } = this.#context.state.timers;
    try {
      for (let level = 1; level <= levels.count; level++) if (!(await this.#moveLevel(level))) return false;
      return await this.#scan.timers(async (found, isNear) => {
        for (const part of unitsInEntries(found)) {
          const { units, slices, references } = await this.#copyUnits(part);
          await this.#copier.commit({ type: 'timersSlice', isNear, units, slices }, references);
        }
      });
    } catch (error) {
      // A message became due while it was copied.
      if (error instanceof LedgerError && error.code === 'NOT_READY') return false;
      throw error;
    }
  }

  async #moveLevel(level: number): Promise<boolean> {
    for (;;) {
      const { relocated, soon } = await this.#scan.level(level);
      if (soon || relocated === null) return !soon;
      let { from } = relocated;
      for (const part of unitsInEntries(relocated.units)) {
        const { units, slices, references } = await this.#copyUnits(part);
        const to = part.reduce((offset, { reference }) => offset + reference.count, from);
        await this.#copier.commit({ type: 'delayLevelSlice', level, from, to, units, slices }, references);
        from = to;
      }
    }
  }

  /** Copies the batches that go with these timers. @returns the fields of the command that replaces the timers */
  async #copyUnits(waiting: readonly RelocatedUnit[]): Promise<RelocationFields> {
    const needs = waiting.filter((unit) => unit.takesBatch && isNeeded(unit));
    const copies = await this.#copier.copyNeeded(needs, this.#order.erases);
    const fields: RelocationFields = { units: [], slices: [], references: [] };

    for (const [i, unit] of waiting.entries()) {
      fields.units.push(unit.position, unit.reference.position, unit.dueMs);
      const parts = unit.takesBatch ? (copies.get(unit) ?? []) : [{ reference: unit.reference, skipped: 0 }];
      for (const { reference, skipped } of parts) {
        fields.slices.push(i, skipped);
        fields.references.push({ ...reference, bucket: bucketOf(unit.dueMs) });
      }
    }
    return fields;
  }

  /** Copies some of the batches that references point at, and records where the copies are. */
  async #moveNames(): Promise<void> {
    const copies = await this.#copier.copy(
      [...this.#names.take(ITEMS_PER_COMMAND)].map(([position, sizeBytes]) => ({ position, sizeBytes })),
    );
    const batches = [...copies].flatMap(([name, { position, storedMs }]) => [name, position, storedMs]);
    await this.#copier.commit({ type: 'carry', batches });
  }
}

const unitsInEntries = (units: readonly RelocatedUnit[]): RelocatedUnit[][] =>
  [...partsOf(units)].flatMap((part) => [...inEntries(part)]);

function* partsOf<T>(items: readonly T[]): Generator<T[]> {
  for (let at = 0; at < items.length; at += ITEMS_PER_COMMAND) yield items.slice(at, at + ITEMS_PER_COMMAND);
}
