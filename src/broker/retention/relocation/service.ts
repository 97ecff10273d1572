import { AssertionError } from '../../../base/assert.ts';
import { readU16, readU32, readU53 } from '../../../base/bytes.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import { EntryType } from '../../../replica/types.ts';
import { type BrokerContext, refusalCode } from '../../context.ts';
import { WaitingReferences } from '../../delay/waiting-references.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { StateLimits } from '../../limits.ts';
import type { PendingCommands } from '../../proposals/pending-commands.ts';
import type { Reader } from '../../pull/reader.ts';
import type { DeliveryReference } from '../../references/delivery.ts';
import { FEATURE_LEVELS } from '../../settings/feature-level.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { HalfMessage } from '../../transactions/half-messages.ts';
import type { KeptOffsets } from '../backlog/backlogs.ts';
import { CopyCosts, MAX_NEEDED_SHARE, type Reach } from '../backlog/copy-costs.ts';
import type { TrimReason } from '../commands.ts';
import type { DiskGuard } from '../disk-guard.ts';
import { type RetentionPlan, RetentionPlanner } from '../extended/retention-planner.ts';
import { NeededBatches } from './needed-batches.ts';
import { type RelocatedUnit, RelocationScan } from './relocation-scan.ts';

/** Maximum size and number of copies in flight: they must not fill the log's pipeline and delay what clients send. */
const WINDOW_BYTES = 1024 * 1024;
const WINDOW_ENTRIES = 256;
/** Maximum number of items in one entry. */
const ITEMS_PER_COMMAND = 1_024;
/** Attempts at one trim. One fails if an entry, for example a delivery, has referred to the removed part meanwhile. */
const MAX_TRIES = 16;
/** Replaces MAX_NEEDED_SHARE where the copies use the log's reserve, and the leader does not protect it. */
const MAX_NEEDED_SHARE_WHEN_FULL = 0.1;

const NOTHING_RETAINED: RetentionPlan = { bytes: 0, queues: [] };

type NotBefore = Record<'expired' | 'ahead', number>;
const anywhere = (): NotBefore => ({ expired: 0, ahead: 0 });

/** A trim that the leader wants to make. */
export interface Trim extends TrimReason {
  /** Where the retained messages of queues are to begin: the base of a segment. */
  readonly expired: number;
  /** For a trim of consumed segments. Asked again after copies were made: if it returns false, the log is not trimmed. */
  readonly isStillConsumed?: () => boolean;
  /** The backlogs that have to be copied, and their size. */
  readonly backlogs?: Reach & { readonly kept: KeptOffsets };
}

/** The leadership ended during a run. */
class Ended extends Error {}

/**
 * Trims the log at the leader although parts of it are still needed: copies their batches to the log's head, proposes the references to the
 * copies, and then the trim. A run that ends halfway leaves copies without references, which are removed with their segments.
 */
export class RelocationService implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #reader: Reader;
  readonly #references: WaitingReferences;
  readonly #planner: RetentionPlanner;
  readonly #disks: DiskGuard;
  readonly costs: CopyCosts;
  #running = false;
  /** Counts leaderships. A run that began in an earlier one ends. */
  #leadership = 0;
  /** Index of a copy in flight → callbacks that wait for its position. */
  readonly #copies = new Map<number, { readonly resolve: (position: number) => void; readonly reject: (error: Error) => void }>();
  /**
   * Positions before which no trim is tried again, because too much of the log there is still needed. `expired`: for trims that remove
   * everything expired; `ahead`: for earlier trims, which spare what retained deliveries refer to. Trims of consumed segments reach
   * further and have their own positions, so that their failures do not delay trims that are due.
   */
  readonly #notBefore = { due: anywhere(), consumed: anywhere() };
  /** Position of the trim in progress. */
  #position = 0;
  /** Since this process started. */
  relocatedBytes = 0;

  constructor(context: BrokerContext, commands: PendingCommands, reader: Reader, disks: DiskGuard) {
    this.#disks = disks;
    this.#context = context;
    this.#commands = commands;
    this.#reader = reader;
    this.#references = new WaitingReferences(context, reader);
    this.costs = new CopyCosts(context, this.#references);
    this.#planner = new RetentionPlanner(context, this.#references);
  }

  leadershipLost(): void {
    this.#leadership++;
    this.#notBefore.due = anywhere();
    this.#notBefore.consumed = anywhere();
    for (const { reject } of this.#copies.values()) reject(new Ended());
    this.#copies.clear();
  }

  close(): void {
    this.leadershipLost();
  }

  /** Called when a copy is applied. */
  onRelocated(index: number, position: number): void {
    this.#copies.get(index)?.resolve(position);
    this.#copies.delete(index);
  }

  get isRunning(): boolean {
    return this.#running;
  }

  /** The command that trims the log at `position`, once everything that is referred to so far has been copied. */
  commandFor(position: number, { expired, cause, isForced }: Trim): PlainCommand {
    const { featureLevel, appliedIndex: asOf } = this.#context.state;
    if (featureLevel >= FEATURE_LEVELS.v9) return { type: 'trim', position, expired, asOf, cause, isForced };
    // At apply, `cut` gives queues the minimum offsets that were recorded for the segment, even if they are lower than the current ones.
    // `cutCarried` never lowers one. Otherwise both do the same if nothing has to be copied.
    return this.isKnown ? { type: 'cutCarried', position, expired, asOf } : { type: 'cut', position };
  }

  get isKnown(): boolean {
    return this.#context.state.featureLevel >= FEATURE_LEVELS.v4;
  }

  /**
   * Copies what is needed before one of `positions` to the log's head, and trims the log there. During a run, further calls change nothing.
   * @param positions the best first: the next one is for when too much is needed before it
   * @returns where the log is about to begin; null if it is not trimmed, since too much of it is needed
   */
  trimAt(positions: readonly number[], trim: Trim): number | null {
    const { expired, isStillConsumed } = trim;
    if (this.#running) return this.#position;
    // A full disk gets another try where too much was needed before. The log does not grow then, so it would never pass `#notBefore`, and
    // the disk would stay full for ever.
    const { isFull } = this.#disks;
    const notBefore = this.#notBefore[isStillConsumed === undefined ? 'due' : 'consumed'];
    const open = positions.filter((position) => isFull || position >= notBefore[position === expired ? 'expired' : 'ahead']);
    const [first] = open;
    if (first === undefined) return null;
    this.#running = true;
    this.#position = first;
    this.#trimAtFirst(open, trim, notBefore, this.#leadership)
      .catch((error: unknown) => {
        if (error instanceof AssertionError) throw error;
        // FENCED: a backlog has appeared since the plan, and the next check includes it.
        if (!(error instanceof Ended || (error instanceof LedgerError && error.code === 'FENCED')))
          this.#context.metrics.event('log not carried on', { position: this.#position, error: String(error) });
      })
      .finally(() => {
        this.#running = false;
        this.#disks.promisedBytes = 0;
        this.#context.state.relocated.onRefer = null;
      });
    return first;
  }

  async #trimAtFirst(positions: readonly number[], trim: Trim, notBefore: NotBefore, leadership: number): Promise<void> {
    for (const position of positions) {
      this.#position = position;
      const trimBytes = position - this.#context.state.startPosition();
      try {
        if (await this.#run(position, trim, leadership)) return;
      } catch (error) {
        if (!(error instanceof LedgerError && error.code === 'TOO_MANY')) throw error;
        this.#context.metrics.event('log not carried on', { position, error: String(error) });
      }
      notBefore[position === trim.expired ? 'expired' : 'ahead'] = position + trimBytes;
    }
  }

  /** @returns false if too much of the part to be removed is still needed */
  async #run(position: number, trim: Trim, leadership: number): Promise<boolean> {
    const { state, metrics, scheduler } = this.#context;
    const { expired, backlogs } = trim;
    const scan = new RelocationScan(this.#context, this.#references, position, expired);
    /** Batches that references point at: those that the scan finds, and those of references that are applied meanwhile. */
    const names = new NeededBatches();
    state.relocated.onRefer = (name, place, sizeBytes) => {
      if (place >= state.startPosition() && place < position) names.add(name, sizeBytes);
    };
    await scan.names((name, sizeBytes) => names.add(name, sizeBytes));
    const planned = state.retentions.changes;
    // Backlogs get their units first.
    const freeUnits = StateLimits.maxRetainedUnits - (backlogs?.units ?? 0);
    const { isFull, rules } = this.#disks;
    let plan = isFull && !rules.guardsReserve ? NOTHING_RETAINED : await this.#planner.plan(position, expired, freeUnits);
    const neededBytes = names.bytes + (await scan.waitingBytes());
    this.#check(leadership);
    const spareBytes = this.#maxNeededBytes(position, trim) - neededBytes;
    if (plan.bytes > spareBytes) {
      if (!isFull || spareBytes < 0) return false;
      metrics.event('no room for extended retention', { position, neededBytes: plan.bytes });
      plan = NOTHING_RETAINED;
    }
    if (backlogs !== undefined)
      plan = await scheduler.run(this.#planner.withBacklogs(plan, backlogs.kept, position, expired), { priority: 'background' });
    this.#disks.promisedBytes = backlogs?.copyBytes ?? 0;
    await this.#retain(plan, trim, leadership);
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      if (!(await this.#relocateWaiting(scan, leadership))) {
        this.#disks.trimAwaitsDelivery = true;
        return true;
      }
      while (names.size > 0) await this.#relocateNames(names, leadership);
      // After a change of the extended retentions, or of what groups have consumed, other messages may have to stay: the next check starts
      // again.
      if (state.retentions.changes !== planned || trim.isStillConsumed?.() === false) return true;
      try {
        await this.#propose(this.commandFor(position, trim), leadership);
        metrics.event('log cut', { position, carriedBytes: this.relocatedBytes });
        return true;
      } catch (error) {
        if (!(error instanceof LedgerError && error.code === 'NOT_READY')) throw error;
      }
    }
    return true;
  }

  /** Limit for the copies besides those of backlogs, which CopyCosts has weighed. */
  #maxNeededBytes(position: number, { cause, backlogs }: Trim): number {
    const { replica, state } = this.#context;
    const { isFull, rules, roomBytes } = this.#disks;
    const freedBytes = cause === 'size' && !isFull ? position - state.startPosition() : replica.diskBytes(state.startPosition(), position);
    if (!isFull) return MAX_NEEDED_SHARE * freedBytes;
    if (!rules.guardsReserve) return MAX_NEEDED_SHARE_WHEN_FULL * freedBytes;
    return Math.min(MAX_NEEDED_SHARE * freedBytes, roomBytes - (backlogs?.copyBytes ?? 0));
  }

  /** @returns false if some messages are due soon: the trim has to wait for their delivery */
  async #relocateWaiting(scan: RelocationScan, leadership: number): Promise<boolean> {
    const { levels } = this.#context.state.timers;
    await this.#relocateHalfMessages(scan, leadership);
    for (let level = 1; level <= levels.count; level++) {
      for (;;) {
        const { relocated, soon } = await scan.level(level);
        this.#check(leadership);
        if (soon) return false;
        if (relocated === null) break;
        await this.#relocateUnits(relocated.units, leadership, (units, references, at) => {
          const from = at === 0 ? relocated.from : this.#context.state.timers.levels.delivered(level);
          const end =
            at + references.length === relocated.units.length ? relocated.to : from + references.reduce((sum, { count }) => sum + count, 0);
          return { type: 'delayLevelCarry', level, from, to: end, units };
        });
      }
    }
    for (;;) {
      const { relocated, soon } = await scan.timers();
      this.#check(leadership);
      if (relocated.length === 0) return !soon;
      await this.#relocateUnits(relocated, leadership, (units) => ({ type: 'timersCarry', units }));
    }
  }

  async #retain(plan: RetentionPlan, { cause, isForced }: Trim, leadership: number): Promise<void> {
    for await (const { queue, from, references, logTimesMs } of this.#planner.rounds(plan)) {
      const copies = await this.#copy(new Map(references.map(({ position, sizeBytes }) => [position, sizeBytes])), leadership);
      const { queueId, topic } = queue;
      const copied = references.map((reference) => ({
        ...reference,
        topicId: topic.id,
        queueId,
        position: (copies.get(reference.position) as Copy).position,
      }));
      const fields = { topicId: topic.id, queueId, from, logTimesMs };
      const isChecked = this.#context.state.featureLevel >= FEATURE_LEVELS.v9;
      await this.#propose(isChecked ? { type: 'retain', ...fields, cause, isForced } : { type: 'keep', ...fields }, leadership, copied);
    }
  }

  async #relocateHalfMessages(scan: RelocationScan, leadership: number): Promise<void> {
    const halfMessages: HalfMessage[] = [];
    await scan.halfMessages((half) => halfMessages.push(half));
    for (let at = 0; at < halfMessages.length; at += ITEMS_PER_COMMAND) {
      const some = halfMessages
        .slice(at, at + ITEMS_PER_COMMAND)
        .map(({ transaction, position: before, sizeBytes }) => ({ transaction, before, sizeBytes }));
      const copies = await this.#copy(new Map(some.map(({ before, sizeBytes }) => [before, sizeBytes])), leadership);
      const moved = some.flatMap(({ transaction, before }) => [transaction, before, (copies.get(before) as Copy).position]);
      await this.#propose({ type: 'halvesCarry', halves: moved }, leadership);
    }
  }

  async #relocateUnits(
    relocated: readonly RelocatedUnit[],
    leadership: number,
    command: (units: number[], references: readonly DeliveryReference[], at: number) => PlainCommand,
  ): Promise<void> {
    for (let at = 0; at < relocated.length; at += ITEMS_PER_COMMAND) {
      const some = relocated.slice(at, at + ITEMS_PER_COMMAND);
      // A batch behind a waiting reference is copied by #relocateNames() instead, since many references may point at it.
      const batches = some.filter(({ position, reference }) => reference.position === position);
      const copies = await this.#copy(new Map(batches.map(({ reference }) => [reference.position, reference.sizeBytes])), leadership);
      const references = some.map(({ reference }) => ({
        ...reference,
        position: copies.get(reference.position)?.position ?? reference.position,
      }));
      const units = some.flatMap(({ position, dueMs, reference }) => [position, reference.position, dueMs]);
      await this.#propose(command(units, references, at), leadership, references);
    }
  }

  async #relocateNames(names: NeededBatches, leadership: number): Promise<void> {
    const copies = await this.#copy(names.take(ITEMS_PER_COMMAND), leadership);
    const batches = [...copies].flatMap(([name, { position, storedMs }]) => [name, position, storedMs]);
    await this.#propose({ type: 'carry', batches }, leadership);
  }

  /** @param batches position where each was stored first → size of its entry @returns the copy of each at the log's head */
  async #copy(batches: ReadonlyMap<number, number>, leadership: number): Promise<Map<number, Copy>> {
    const copies = new Map<number, Copy>();
    let bytes = 0;
    const window: Promise<void>[] = [];
    for (const [name, sizeBytes] of [...batches].sort(([a], [b]) => a - b)) {
      if (bytes + sizeBytes > WINDOW_BYTES || window.length >= WINDOW_ENTRIES) {
        await Promise.all(window.splice(0));
        bytes = 0;
      }
      const entry = await this.#reader.stored(name, sizeBytes);
      this.#check(leadership);
      bytes += sizeBytes;
      const pending = this.#proposeCopy(name, entry, copies);
      // The copy may be refused while the next batch is read. Without a handler until the window is awaited, that would end the process.
      pending.catch(() => undefined);
      window.push(pending);
    }
    await Promise.all(window);
    this.#check(leadership);
    return copies;
  }

  async #proposeCopy(name: number, entry: Uint8Array, copies: Map<number, Copy>): Promise<void> {
    const { replica } = this.#context;
    const body = entry.subarray(ENTRY_HEADER_BYTES);
    const checksum = readU32(entry, Entry.bodyChecksum);
    const index = replica.propose(EntryType.relocated, readU32(entry, Entry.topicId), readU16(entry, Entry.queueId), checksum, body);
    if (typeof index === 'string') throw new LedgerError(refusalCode(index), `the copy of an entry was not proposed: ${index}`);
    const position = await new Promise<number>((resolve, reject) => {
      this.#copies.set(index, { resolve, reject });
    });
    this.relocatedBytes += entry.length;
    this.#disks.promisedBytes = Math.max(0, this.#disks.promisedBytes - entry.length);
    copies.set(name, { position, storedMs: readU53(entry, Entry.logTimeMs) });
  }

  #propose(command: PlainCommand, leadership: number, references: readonly DeliveryReference[] = []): Promise<void> {
    this.#check(leadership);
    return new Promise((resolve, reject) => {
      this.#commands.propose(
        command,
        (error) => {
          if (error === null) resolve();
          else reject(leadership === this.#leadership ? new LedgerError(error, 'the command of a copy was refused') : new Ended());
        },
        references,
      );
    });
  }

  #check(leadership: number): void {
    if (leadership !== this.#leadership) throw new Ended();
  }
}

interface Copy {
  readonly position: number;
  /** Log time at which the batch was stored first, ms. */
  readonly storedMs: number;
}
