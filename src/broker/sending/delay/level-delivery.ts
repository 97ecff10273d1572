import { UnitBatch } from '../../../log/indexes/consume-queue-types.ts';
import type { BrokerContext } from '../../context.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { ProposalLoop, type ProposalSource, proposableLogTimeMs } from '../../requests/proposals/proposal-loop.ts';
import { heldPostponements } from '../../rescaling/moves/held-timers.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { DeliveryReference } from '../references/state/delivery.ts';
import {
  type Postponement,
  releasedBy,
  type WaitingReferences,
  type WaitingUnit,
  withoutCancelled,
} from './waiting-references.ts';
import type { WheelDelivery } from './wheel-delivery.ts';

/** Maximum number of references in one entry: 64 KiB. */
const REFERENCES_PER_ENTRY = 1_024;
/**
 * An entry with more references gets a turn of the event loop in which no other level builds one. All 64 levels can be
 * due at once.
 */
const REFERENCES_WITHOUT_TURN = 16;
/**
 * The pause before a level tries again, while it waits for the wheel to deliver earlier timers, or for a hold to end.
 */
const LOOK_MS = 5;

/**
 * Which due timers the holds of their topics postpone, as the leader has decided when it had applied the entry `asOf`.
 */
interface HeldTimers {
  readonly asOf: number;
  readonly postponed: readonly (Postponement | undefined)[];
}

/**
 * Delivers the due messages of one delay level, at the leader (timer-delivery.ts has the overview). A level's timers
 * are due in the order of its queue. So propose() reads the queue from the replicated offset of the last delivery on,
 * and proposes references for the timers that are due.
 */
export class LevelDelivery implements ProposalSource {
  readonly name: string;
  readonly loop: ProposalLoop;
  readonly #level: number;
  readonly #context: BrokerContext;
  readonly #references: WaitingReferences;
  readonly #wheel: WheelDelivery;
  /** The buffer for reads of the level's queue. Only a level that is used gets one. */
  #units: UnitBatch | null = null;
  /** End of the last proposed range, while entries are in flight. */
  #proposedTo = 0;
  /**
   * While the level waits for the wheel: the log time that the wheel must pass first. It saves reading the level's
   * first message again at each try. Otherwise −1.
   */
  #behindWheelMs = -1;
  /** Log time at which the first waiting message that is not proposed yet is due; −1 if there is none. */
  nextDueMs = -1;

  constructor(
    level: number,
    context: BrokerContext,
    commands: PendingCommands,
    references: WaitingReferences,
    wheel: WheelDelivery,
  ) {
    this.name = `delay level ${level}`;
    this.#level = level;
    this.#context = context;
    this.#references = references;
    this.#wheel = wheel;
    this.loop = new ProposalLoop(context, commands, this);
  }

  /** The first offset of the level's queue that is neither delivered nor proposed. */
  get #from(): number {
    return this.loop.inFlight > 0 ? this.#proposedTo : this.#context.state.timers.levels.delivered(this.#level);
  }

  /**
   * Proposes one entry, or lets the loop sleep until the next timer is due. @returns false if there is nothing to
   * propose
   */
  async propose(): Promise<boolean> {
    const from = this.#from;
    const queue = this.#context.state.timers.levels.known(this.#level);
    if (queue === undefined || from >= queue.nextOffset) {
      this.nextDueMs = -1;
      return false;
    }
    if (this.#behindWheelMs >= this.#wheel.passedUntilMs()) return this.#lookAgain();
    this.#behindWheelMs = -1;

    this.#units ??= new UnitBatch(REFERENCES_PER_ENTRY);
    const read = this.#units;
    let found = queue.index.readUnits(from, REFERENCES_WITHOUT_TURN + 1, read);
    if (typeof found !== 'number') await found;
    const isLarge = this.#areManyDue(read);
    if (isLarge) {
      await this.#context.scheduler.ownTurn('request');
      if (!this.#continuesAt(from)) return true;
      found = queue.index.readUnits(from, REFERENCES_PER_ENTRY, read);
      if (typeof found !== 'number') await found;
    }
    const units = this.#dueUnits(read);
    if (units.length === 0) return false;
    const references = this.#references.of(units);
    const ready = Array.isArray(references) ? references : await references;
    const held = this.#context.state.keyMoves.holds.size > 0 ? await this.#heldOf(ready) : null;
    // The reads of several levels can end in the same turn.
    if (isLarge && (typeof found !== 'number' || ready !== references))
      await this.#context.scheduler.ownTurn('request');
    if (!this.#continuesAt(from)) return true;

    const behindWheel = this.#countBehindWheel(read, ready);
    if (behindWheel === 0) this.#behindWheelMs = this.#wheelMustPassMs(this.nextDueMs);
    const count = Math.min(behindWheel, this.#countBeforePause(ready, held));
    if (count === 0) return this.#lookAgain();

    this.#propose(from, read, units.slice(0, count), ready.slice(0, count), held);
    return true;
  }

  restart(): void {}

  #lookAgain(): false {
    this.loop.sleepUntil(this.#context.replica.logTimeMs() + LOOK_MS);
    return false;
  }

  /**
   * A delayed message that has moved to the new queue of its ordering key waits in the wheel, even if it was sent with
   * a level. Later messages of that key must not overtake it. So in a topic whose keys have moved, a level must not get
   * ahead of the wheel, for example when both are overdue after an election.
   * @returns the number of leading references that cannot overtake such a message
   */
  #countBehindWheel({ logTimeMs }: UnitBatch, references: readonly DeliveryReference[]): number {
    const { keyMoves, timers } = this.#context.state;
    const passedMs = this.#wheel.passedUntilMs();
    const waitMs = timers.levels.waitMs(this.#level);
    const first = references.findIndex(
      ({ attempts, topicId }, i) =>
        this.#wheelMustPassMs((logTimeMs[i] as number) + waitMs) >= passedMs &&
        attempts === 0 &&
        keyMoves.formerLayouts(topicId).length > 0,
    );
    return first < 0 ? references.length : first;
  }

  /**
   * The log time up to which the wheel must have delivered before a level delivers a message with this due time. A
   * moved message that was overdue has got a timer for just after its arrival, and all of them arrived before their
   * hold ended. So the wheel must also pass the end of the last hold.
   */
  #wheelMustPassMs(dueMs: number): number {
    return Math.max(dueMs, this.#context.state.keyMoves.lastSettle.logTimeMs + 1);
  }

  /**
   * The number of leading references that may be proposed now. While a hold is about to end, the level stops before a
   * message that the hold would postpone, because a further postponement would keep the hold from ending.
   */
  #countBeforePause(references: readonly DeliveryReference[], held: HeldTimers | null): number {
    if (held === null) return references.length;

    const { replica, state } = this.#context;
    const isPaused = (topicId: number): boolean =>
      (state.keyMoves.holds.get(topicId)?.pausedUntilMs ?? 0) > replica.logTimeMs();
    const first = references.findIndex(({ topicId }, i) => held.postponed[i] !== undefined && isPaused(topicId));
    return first < 0 ? references.length : first;
  }

  async #heldOf(references: readonly DeliveryReference[]): Promise<HeldTimers> {
    const asOf = this.#context.state.appliedIndex;
    return { asOf, postponed: await heldPostponements(this.#context, this.#references, references) };
  }

  /**
   * Whether `from` is still the next offset to propose. During a wait, earlier entries may have failed, or the
   * leadership may have ended and come back.
   */
  #continuesAt(from: number): boolean {
    return this.#context.leadership.ready && this.#from === from;
  }

  #areManyDue({ length, logTimeMs }: UnitBatch): boolean {
    if (length <= REFERENCES_WITHOUT_TURN) return false;
    const delayMs = this.#context.state.timers.levels.waitMs(this.#level);
    return (logTimeMs[REFERENCES_WITHOUT_TURN] as number) + delayMs <= proposableLogTimeMs(this.#context);
  }

  /** The units that are due: the first ones of those that were read. */
  #dueUnits({ length, position, sizeBytes, count, tagBloom, logTimeMs }: UnitBatch): WaitingUnit[] {
    const delayMs = this.#context.state.timers.levels.waitMs(this.#level);
    const limitMs = proposableLogTimeMs(this.#context);
    const due: WaitingUnit[] = [];
    while (due.length < length && (logTimeMs[due.length] as number) + delayMs <= limitMs) {
      const i = due.length;
      due.push({
        position: position[i] as number,
        sizeBytes: sizeBytes[i] as number,
        count: count[i] as number,
        tagBloom: tagBloom[i] as number,
      });
    }
    this.nextDueMs = length === 0 ? -1 : (logTimeMs[0] as number) + delayMs;
    if (due.length === 0 && length > 0) this.loop.sleepUntil((logTimeMs[0] as number) + delayMs);
    return due;
  }

  #propose(
    from: number,
    read: UnitBatch,
    found: readonly WaitingUnit[],
    all: readonly DeliveryReference[],
    held: HeldTimers | null,
  ): void {
    const { state, metrics, replica } = this.#context;
    const postponed = held?.postponed ?? [];
    const { units: taken, references, waitsMs, cancelled } = withoutCancelled(all, state.timers.cancelled, postponed);
    const units = found.slice(0, taken);
    const last = taken - 1;
    const delayMs = state.timers.levels.waitMs(this.#level);
    const firstDueMs = (read.logTimeMs[0] as number) + delayMs;
    const dueMs = (read.logTimeMs[last] as number) + delayMs;
    const to = (read.baseOffset[last] as number) + (read.count[last] as number);
    const { position } = units[last] as WaitingUnit;
    const released = releasedBy(units, all, (at) => state.relocated.baseOf(at));
    this.#proposedTo = to;

    const range = { level: this.#level, from, to, position, dueMs, cancelled, released };
    const command: PlainCommand =
      held === null
        ? { type: 'delayLevelDue', ...range }
        : { type: 'delayLevelPostpone', ...range, asOf: held.asOf, waitsMs };
    this.loop.propose(command, references, (error) => {
      if (error !== null) return;
      // The messages that were split off are subtracted from their batch.
      const waiting = references.reduce((sum, { count }, i) => sum + Math.sign(waitsMs[i] ?? 0) * count, 0);
      metrics.delayedDelivered(to - from - waiting, replica.logTimeMs() - firstDueMs);
    });
  }
}
