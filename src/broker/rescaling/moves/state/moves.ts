import { findMessageProperty } from '../../../../protocol/batch-keys.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { openPlaces } from '../../../../protocol/open-places.ts';
import { MAX_PARCEL_JOBS } from '../../../../protocol/operations/moves.ts';
import { Property } from '../../../../protocol/properties.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import { msgIdOf } from '../../../sending/dedup/state/indexed-keys.ts';
import type { JobKeys } from '../../../sending/dedup/state/job-keys.ts';
import type { Timers } from '../../../sending/delay/state/timers.ts';
import type { BatchGuard, GuardedBatch, GuardVerdict } from '../../../sending/produce/state/guards.ts';
import type { DeliveryReference } from '../../../sending/references/state/delivery.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import {
  type CommandHandler,
  type CommandResult,
  type PlacedReferences,
  resultOf,
  type StateTable,
} from '../../../state/state-table.ts';
import type { MOVE_COMMANDS } from './commands.ts';
import type { KeyMoves } from './key-moves.ts';

type ParcelJob = readonly [msgId: string, queueId: number, batch: Uint8Array];

/** Delayed jobs that have no timer here any more, and may not have one in `to` yet. */
export interface Parcel {
  readonly number: number;
  readonly to: string;
  readonly packedMs: number;
  readonly jobs: readonly ParcelJob[];
}

/** The last parcel from a broker group, and the ids of its jobs that are not stored yet. */
interface Arrival {
  readonly number: number;
  readonly awaited: Set<string>;
}

interface Tables {
  readonly brokerName: string;
  readonly featureLevel: number;
  readonly topics: Topics;
  readonly timers: Timers;
  readonly jobKeys: JobKeys;
  readonly keyMoves: Pick<KeyMoves, 'holds'>;
}

type Packed = readonly [
  lastNumber: number,
  parcels: (readonly [topicId: number, number: number, to: string, packedMs: number, jobs: readonly ParcelJob[]])[],
  arrivals: (readonly [topicId: number, from: string, number: number, awaited: string[]])[],
  formerHomes: (readonly [topicId: number, homes: [brokerName: string, sinceMs: number][]])[],
  duplicates: [msgId: string, holder: string][],
  lenient: number[],
];

/**
 * The replicated state of both ends of a move (`../service.ts`): the sender's parcels, and the receiver's arrivals and
 * former homes. It is also the guard of arriving jobs, and lets each be stored once. Its maps are by topic id.
 */
export class QueueMoves implements StateTable, CommandHandler<typeof MOVE_COMMANDS>, BatchGuard {
  readonly name = 'queueMoves';
  readonly level = LevelOf.queueMoves;
  /** The header of a batch selects this guard (moved-batch.ts). */
  readonly property = '';
  /** At most one for each topic, from `parcelPack` until `parcelConfirm`. */
  readonly parcels = new Map<number, Parcel>();
  /** The broker groups that may have keys and unfinished jobs, each with the log time at which it was last added. */
  readonly formerHomes = new Map<number, Map<string, number>>();
  /** Only snapshots need it. Before 0.8.0, these topics did not wait for a silent former home. */
  readonly lenient = new Set<number>();
  /** The log time at which this process has applied the last confirmation of a parcel. It is not part of the state. */
  readonly confirmedMs = new Map<number, number>();
  /** By sender. `parcelAnnounce` replaces an entry, which then stays, so that a repeated parcel is recognised. */
  readonly #arrivals = new Map<number, Map<string, Arrival>>();
  readonly #tables: Tables;
  /**
   * From the id of a new message to that of the message which has its key in a former home. The leader sets it with
   * `duplicatesSet` just before a batch, and empties it after that batch.
   */
  #duplicates = new Map<string, string>();
  #lastNumber = 0;
  /** Whether the job that check() has just judged takes its deduplication key. admitted() reads it. */
  #takesKey = false;

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get hasDuplicates(): boolean {
    return this.#duplicates.size > 0;
  }

  /** The id of the message that has the key of message `i` in another broker group. */
  holderOf(batch: Uint8Array, i: number): string | undefined {
    return this.hasDuplicates ? this.#duplicates.get(msgIdOf(batch, i)) : undefined;
  }

  /**
   * A change has moved the topic's keys. If the topic is open here, all its other broker groups become former homes,
   * because any of them may have taken a key that belongs here now.
   */
  keysMoved({ id, placement }: TopicState, logTimeMs: number): void {
    const { brokerName: own } = this.#tables;
    if (!openPlaces(placement).some(({ brokerName }) => brokerName === own)) return;

    for (const { brokerName } of placement) {
      if (brokerName !== own) rowsOf(this.formerHomes, id).set(brokerName, logTimeMs);
    }
  }

  /** The highest number of a parcel that was announced here for the topic; 0 if there was none. */
  lastArrival(topicId: number): number {
    return Math.max(0, ...this.#arrivalsOf(topicId).map(({ number }) => number));
  }

  /** The jobs of an announced parcel that are not stored. A sender loads its next parcel only when there are none. */
  awaited(topicId: number, from: string, number: number): ReadonlySet<string> {
    const arrival = this.#arrivals.get(topicId)?.get(from);
    return arrival?.number === number ? arrival.awaited : new Set();
  }

  #arrivalsOf(topicId: number): Arrival[] {
    return [...(this.#arrivals.get(topicId)?.values() ?? [])];
  }

  /**
   * Whether the topic's parcel has come back to this broker group, because its addressee is lost. Its keys stay here.
   */
  #isReturned(topicId: number): boolean {
    const parcel = this.parcels.get(topicId);
    return parcel !== undefined && this.#arrivals.get(topicId)?.get(this.#tables.brokerName)?.number === parcel.number;
  }

  // ---- the guard ----------------------------------------------------------------------------------------------------

  check(batch: GuardedBatch): GuardVerdict {
    const msgId = msgIdOf(batch.body, 0);
    if (!this.#arrivalsOf(batch.topicId).some(({ awaited }) => awaited.has(msgId))) return 'drop';

    // A job that is refused here would have no timer anywhere. So the room for keys is checked before its parcel is
    // loaded, and the table may exceed its limit by one parcel.
    const { jobKeys } = this.#tables;
    const hasRoom = jobKeys.size < StateLimits.maxJobKeys + MAX_PARCEL_JOBS;

    // The job was acknowledged, so it is stored even if another one has its key, as can happen in a queue that was
    // spread.
    const verdict = jobKeys.follows(batch.body) ? jobKeys.judge(batch, hasRoom) : null;
    this.#takesKey = verdict === 'admit' || (verdict === 'drop' && this.#isReturned(batch.topicId));
    return verdict === 'TOO_MANY' ? verdict : 'admit';
  }

  admitted(entry: AppliedEntry, baseOffset: number): void {
    const msgId = msgIdOf(entry.body, 0);
    this.#arrivalsOf(entry.topicId).some(({ awaited }) => awaited.delete(msgId));
    if (this.#takesKey) this.#tables.jobKeys.admitted(entry, baseOffset);
  }

  // ---- commands -----------------------------------------------------------------------------------------------------

  handle(command: CommandsIn<typeof MOVE_COMMANDS>, entry: AppliedEntry, placed: PlacedReferences): CommandResult {
    if ('topicId' in command && this.#tables.topics.withId(command.topicId) === undefined)
      return resultOf('TOPIC_NOT_FOUND');
    switch (command.type) {
      case 'parcelPack':
        return resultOf(this.#packParcel(command, entry, placed));
      case 'parcelAnnounce':
        this.#announce(command);
        break;
      case 'parcelConfirm':
        this.#confirm(command);
        this.confirmedMs.set(command.topicId, entry.logTimeMs);
        break;
      case 'formerHomesAdd':
        for (const brokerName of command.brokerNames)
          rowsOf(this.formerHomes, command.topicId).set(brokerName, entry.logTimeMs);
        if (command.isLenient) this.lenient.add(command.topicId);
        else this.lenient.delete(command.topicId);
        break;
      case 'formerHomeDrop':
        this.#dropHome(command);
        break;
      case 'duplicatesSet':
        this.#duplicates = new Map(command.holders);
    }
    return resultOf(null);
  }

  #packParcel(
    { topicId, to, above, jobs }: CommandOf<'parcelPack'>,
    entry: AppliedEntry,
    placed: PlacedReferences,
  ): ErrorCode | null {
    if (this.parcels.has(topicId)) return 'NOT_READY';
    if (this.parcels.size >= StateLimits.maxParcels) return 'TOO_MANY';

    const { brokerName, featureLevel, keyMoves } = this.#tables;
    const keepsOrder = featureLevel >= LevelOf.keyMoves;
    // A parcel to this broker group itself needs the hold. Another command has ended that, so later messages would
    // overtake these jobs while they have no timers.
    if (keepsOrder && to === brokerName && !keyMoves.holds.has(topicId)) return null;

    // A job that is left out may still wait, with a later timer. The next ones of its key must not arrive before it.
    const stayingKeys = new Set<string>();
    const taken = jobs.flatMap(([level, dueMs, timerPosition, batch], i): ParcelJob[] => {
      const reference = placed.references[i] as DeliveryReference;
      const timer = { topicId, level, dueMs, timerPosition };
      const key = keepsOrder ? orderingKeyOf(batch) : null;
      if (key !== null && stayingKeys.has(key)) return [];

      const isTaken = this.#tables.timers.takeOut(timer, reference, placed.referencePosition(i), entry.logTimeMs);
      if (!isTaken && key !== null) stayingKeys.add(key);
      return isTaken ? [[msgIdOf(batch, 0), reference.queueId, new Uint8Array(batch)]] : [];
    });
    // A group that was restored from a backup has forgotten its last numbers, and `to` would take the parcel for a
    // repetition.
    this.#lastNumber = Math.max(this.#lastNumber, above) + 1;
    if (taken.length > 0)
      this.parcels.set(topicId, { number: this.#lastNumber, to, packedMs: entry.logTimeMs, jobs: taken });
    return null;
  }

  #announce({ topicId, from, number, ids }: Omit<CommandOf<'parcelAnnounce'>, 'type'>): void {
    const arrivals = rowsOf(this.#arrivals, topicId);
    if (number > (arrivals.get(from)?.number ?? 0)) arrivals.set(from, { number, awaited: new Set(ids) });
  }

  #confirm({ topicId, number }: CommandOf<'parcelConfirm'>): void {
    const parcel = this.parcels.get(topicId);
    if (parcel?.number !== number) return;
    if (!this.#isReturned(topicId))
      for (const [msgId, , batch] of parcel.jobs) this.#tables.jobKeys.left(topicId, msgId, batch);
    this.parcels.delete(topicId);
  }

  #dropHome({ topicId, brokerName, sinceMs }: CommandOf<'formerHomeDrop'>): void {
    const homes = this.formerHomes.get(topicId);
    if (homes?.get(brokerName) === sinceMs) homes.delete(brokerName);
    if (homes?.size === 0) this.formerHomes.delete(topicId);
  }

  // ---- the table ----------------------------------------------------------------------------------------------------

  topicDropped({ id }: TopicState): void {
    for (const table of [this.parcels, this.#arrivals, this.formerHomes, this.lenient, this.confirmedMs])
      table.delete(id);
  }

  clear(): void {
    for (const table of [this.parcels, this.#arrivals, this.formerHomes, this.lenient, this.#duplicates]) table.clear();
    this.#lastNumber = 0;
  }

  pack(): Packed {
    return [
      this.#lastNumber,
      Array.from(this.parcels, ([topicId, { number, to, packedMs, jobs }]) => [topicId, number, to, packedMs, jobs]),
      [...this.#arrivals].flatMap(([topicId, rows]): Packed[2] =>
        Array.from(rows, ([from, { number, awaited }]) => [topicId, from, number, [...awaited]]),
      ),
      Array.from(this.formerHomes, ([topicId, homes]) => [topicId, [...homes]]),
      [...this.#duplicates],
      [...this.lenient],
    ];
  }

  unpack(packed: unknown): void {
    const [lastNumber, parcels, arrivals, formerHomes, duplicates, lenient] = packed as Packed;
    const copyOf = ([msgId, queueId, batch]: ParcelJob): ParcelJob => [msgId, queueId, new Uint8Array(batch)];
    this.#lastNumber = lastNumber;
    for (const [topicId, number, to, packedMs, jobs] of parcels)
      this.parcels.set(topicId, { number, to, packedMs, jobs: jobs.map(copyOf) });
    for (const [topicId, from, number, ids] of arrivals) this.#announce({ topicId, from, number, ids });
    for (const [topicId, homes] of formerHomes) this.formerHomes.set(topicId, new Map(homes));
    this.#duplicates = new Map(duplicates);
    for (const topicId of lenient) this.lenient.add(topicId);
  }
}

function orderingKeyOf(batch: Uint8Array): string | null {
  const key = findMessageProperty(batch, 0, Property.shardingKey);
  return key === null ? null : Buffer.from(key).toString();
}

function rowsOf<T>(table: Map<number, Map<string, T>>, topicId: number): Map<string, T> {
  return table.getOrInsertComputed(topicId, () => new Map());
}
