import type { ErrorCode } from '../../../../protocol/errors.ts';
import { keyLayoutOf, openPlaces } from '../../../../protocol/open-places.ts';
import type { SealPurpose } from '../../../../protocol/operations/seals.ts';
import type { AppliedEntry } from '../../../../replica/types.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import { type QueueState, queueKey, type TopicState, type Topics } from '../../../admin/topics/state/topics.ts';
import type { GroupControls } from '../../../jobs/controls/state/group-controls.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandIn, CommandsIn } from '../../../state/command.ts';
import type { StateContext } from '../../../state/state-context.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../state/state-table.ts';
import type { Tokens } from '../../../state/tokens.ts';
import { type GroupState, type Groups, isSelfAssigned } from '../../../streams/groups/state/groups.ts';
import { KEEP_TOKENS, type SEAL_COMMANDS } from './commands.ts';
import type { KeyFilter } from './key-filter.ts';

/** A topic between `topicSeal` and its next record. `version` and `layout` are those of the present record. */
type Sealing = readonly [version: number, layout: string, purpose: SealPurpose, sinceMs: number, isLenient: boolean];
/**
 * The last change that has moved a topic's keys under a seal.
 * - `sealedVersion`: the version of the record before it. Batches that were placed by it, or an older one, are refused.
 * - `closedBy`: the purpose of the change that has closed the topic in this broker group; null while it is open here.
 * - `strictlyClosed`: the broker groups that have been closed since a change that was not lenient. Only snapshots need
 *   this list.
 */
type Change = readonly [sealedVersion: number, closedBy: SealPurpose | null, strictlyClosed: readonly string[]];

/** Where the messages of a former placement end. It exists until all consumer groups of that time have passed it. */
export interface Seal {
  readonly topicId: number;
  /** The version of the topic's last record with that placement. It names the seal in commands and leader notes. */
  readonly version: number;
  readonly purpose: SealPurpose;
  /**
   * Only leaders before 0.8.0 logged such seals. They stop consumers like others, but are dropped when a topic has too
   * many.
   */
  readonly isLenient: boolean;
  /** This broker group takes sends in the placement that follows. */
  readonly isOpen: boolean;
  /** By queue id: the offset of the first message after the change. */
  readonly ends: readonly number[];
  /** The other broker groups that have sealed. */
  readonly peers: readonly string[];
  /**
   * The consumer groups that consumed the topic at the change, and have not passed the seal. `sealsPass` removes one.
   */
  readonly waiting: Set<string>;
  /**
   * By consumer group: the keys that have unfinished messages before the seal, in any broker group
   * (../unfinished-keys.ts). Other keys need not wait. Without an entry, all keys wait. The leader fills it in
   * ../waits.ts, and it is not part of the state.
   */
  readonly unfinishedKeys: Map<string, KeyFilter>;
  /** The consumer groups whose order by queue is served by key here (../order-by-key.ts). Only a leader knows them. */
  readonly byKey: Set<string>;
}

const leadersMemory = (): Pick<Seal, 'unfinishedKeys' | 'byKey'> => ({ unfinishedKeys: new Map(), byKey: new Set() });

/** Where a queue ends for a reader that stops at the seal. */
export const endAt = (seal: Seal | undefined, { queueId, nextOffset }: QueueState): number =>
  seal === undefined ? nextOffset : (seal.ends[queueId] ?? 0);

type PackedSeal = readonly [
  topicId: number,
  version: number,
  purpose: SealPurpose,
  isLenient: boolean,
  isOpen: boolean,
  ends: readonly number[],
  peers: readonly string[],
  waiting: readonly string[],
];
type Packed = readonly [readonly [number, Sealing][], readonly [number, Change][], readonly PackedSeal[]];

/** The parts of the broker state that the table uses. */
interface Tables extends StateContext {
  readonly topics: Topics;
  readonly groups: Groups;
  readonly controls: GroupControls;
  readonly tokens: Tokens;
}

/**
 * Whether the group has an offset in the topic, and so waits at its seals. A broadcasting group never does: its members
 * have no common offsets, which could tell when they have finished.
 */
export const consumes = ({ offsets, plan }: GroupState, { id, queues }: TopicState): boolean =>
  plan.strategy !== 'broadcasting' &&
  offsets.size > 0 &&
  queues.some(({ queueId }) => offsets.has(queueKey(id, queueId)));

/**
 * Whether only one member reads the queue at a time. Readers that neither own nor lock a queue have no order and no
 * fencing tokens, so a seal need not stop them.
 */
function hasSoleReader(group: GroupState | undefined, { topic, queueId }: QueueState): boolean {
  if (group === undefined || group.members.size === 0) return false;
  return !isSelfAssigned(group) || group.locks?.has(queueKey(topic.id, queueId)) === true;
}

/** The replicated part of seals; `../service.ts` has the overview. All maps are by topic id. */
export class Seals implements StateTable, CommandHandler<typeof SEAL_COMMANDS> {
  readonly name = 'seals';
  readonly level = LevelOf.seals;
  readonly #tables: Tables;
  /** The topics that are sealed now. `topicSeal` adds an entry, and the topic's next record removes it. */
  readonly #sealing = new Map<number, Sealing>();
  /** An entry stays as long as its topic, because a producer may come back with an old route at any time. */
  readonly #changes = new Map<number, Change>();
  /** The seals at which a consumer group still waits, oldest first. */
  readonly #seals = new Map<number, readonly Seal[]>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  get isIdle(): boolean {
    return this.#sealing.size + this.#seals.size === 0;
  }

  /**
   * Whether keys may have newer messages in another broker group while their older ones are still here. A new leader
   * then does not raise its fencing tokens by the clock, or the older messages would get the higher tokens.
   */
  get sharesKeys(): boolean {
    return this.#sealing.size > 0 || this.all().some(({ peers }) => peers.length > 0);
  }

  get sealing(): ReadonlyMap<number, Sealing> {
    return this.#sealing;
  }

  all(): Seal[] {
    return [...this.#seals.values()].flat();
  }

  of(topicId: number): readonly Seal[] {
    return this.#seals.get(topicId) ?? [];
  }

  closedBy(topicId: number): SealPurpose | null {
    return this.#changes.get(topicId)?.[1] ?? null;
  }

  /**
   * Why a batch is refused whose queue was chosen by a key, in the route of this version; null if it is not. After
   * QUEUES_CLOSED, the producer repeats the batch. ROUTE_CHANGED is final: the producer must choose the queue again.
   */
  refusal({ id }: TopicState, routeVersion: number): 'QUEUES_CLOSED' | 'ROUTE_CHANGED' | null {
    if (routeVersion <= (this.#changes.get(id)?.[0] ?? 0)) return 'ROUTE_CHANGED';
    return this.#sealing.has(id) ? 'QUEUES_CLOSED' : null;
  }

  /** The first seal that the consumer group has not passed. */
  before(group: string, topicId: number): Seal | undefined {
    return this.#seals.size === 0 ? undefined : this.#seals.get(topicId)?.find(({ waiting }) => waiting.has(group));
  }

  /** Where the queue ends for the pulls of a consumer group. */
  endFor(group: string, queue: QueueState): number {
    const first = this.before(group, queue.topic.id);
    const stops = first !== undefined && hasSoleReader(this.#tables.groups.named(group), queue);
    return endAt(stops ? first : undefined, queue);
  }

  handle(command: CommandsIn<typeof SEAL_COMMANDS>, { index, logTimeMs }: AppliedEntry): CommandResult {
    if (command.type === 'topicSeal') return resultOf(this.#seal(command, logTimeMs));
    this.#pass(command, index);
    return resultOf(null);
  }

  /** Below this feature level, only consumer groups with order by key wait at a lenient seal. */
  get #stopsAllGroups(): boolean {
    return this.#tables.featureLevel >= LevelOf.lenientWaits;
  }

  #seal(
    { name, incarnation, version, purpose, isLenient }: CommandIn<typeof SEAL_COMMANDS, 'topicSeal'>,
    logTimeMs: number,
  ): ErrorCode | null {
    const topic = this.#tables.topics.named(name);
    if (topic === undefined || topic.internal) return 'TOPIC_NOT_FOUND';
    if (topic.incarnation !== incarnation || topic.version !== version) return 'TOPIC_CONFLICT';

    const lasting = this.of(topic.id).filter((seal) => !(seal.isLenient && this.#stopsAllGroups));
    if (lasting.length >= StateLimits.maxSealsPerTopic) return 'TOO_MANY';

    // Either of two competing commands may write the next record, which gets the purpose of the last seal. So a second
    // seal with another purpose is refused, or a move could be recorded as an ordinary change.
    const [, , sealedFor = purpose, , wasLenient = true] = this.#sealing.get(topic.id) ?? [];
    if (sealedFor !== purpose && this.#tables.featureLevel >= LevelOf.soleSealPurpose) return 'TOPIC_CONFLICT';

    const staysLenient = isLenient && (wasLenient || !this.#stopsAllGroups);
    this.#sealing.set(topic.id, [version, keyLayoutOf(topic.placement), purpose, logTimeMs, staysLenient]);
    return null;
  }

  #pass({ group, seals, token }: CommandIn<typeof SEAL_COMMANDS, 'sealsPass'>, index: number): void {
    if (seals.length === 0) {
      this.#tables.tokens.lift(index, token);
      this.#tables.listener?.onGroupChanged(group);
    }

    for (const [topicId, version] of seals) {
      const seal = this.of(topicId).find((each) => each.version === version);
      const wasWaiting = seal?.waiting.delete(group) === true;
      if (!wasWaiting) continue;

      this.#set(topicId, this.of(topicId));
      this.#tables.tokens.lift(index, token);
      // A new epoch fences the commits and the releases that are on their way, so it is given only where needed.
      if (token !== KEEP_TOKENS) this.#tables.groups.renewEpochsIn(group, topicId, index);
      this.#tables.listener?.onGroupChanged(group);
    }
  }

  #set(topicId: number, seals: readonly Seal[]): void {
    const needed = seals.filter(({ waiting }) => waiting.size > 0);
    if (needed.length > 0) this.#seals.set(topicId, needed);
    else this.#seals.delete(topicId);
  }

  /**
   * Any later record ends the sealing: it has the new placement, or reopens the old one.
   * @returns whether it has moved keys under a seal
   */
  topicChanged(topic: TopicState): boolean {
    const { brokerName, controls, groups } = this.#tables;
    const { id: topicId, placement, queues } = topic;
    const isOpenIn = (name: string): boolean => openPlaces(placement).some((place) => place.brokerName === name);
    const isOpen = isOpenIn(brokerName);

    const change = this.#changes.get(topicId);
    const closed = placement.flatMap((place) => (isOpenIn(place.brokerName) ? [] : place.brokerName));
    const stillStrict = closed.filter((name) => change?.[2].includes(name));
    if (change !== undefined) {
      const [sealedVersion, closedBy] = change;
      this.#changes.set(topicId, [sealedVersion, isOpen ? null : closedBy, stillStrict]);
    }

    const sealing = this.#sealing.get(topicId);
    if (sealing === undefined || sealing[0] === topic.version) return false;

    const [version, layout, purpose, , isLenient] = sealing;
    this.#sealing.delete(topicId);
    if (layout === keyLayoutOf(placement)) return false;

    // The end of a drain must not bring back a queue that an operator has moved since.
    const closedBy = purpose === 'move' ? purpose : (change?.[1] ?? purpose);
    this.#changes.set(topicId, [version, isOpen ? null : closedBy, isLenient ? stillStrict : closed]);

    const ends = queues.map(({ nextOffset }) => nextOffset);
    const peers = placement.flatMap((place) => (place.brokerName === brokerName ? [] : place.brokerName));
    const waits = (group: GroupState): boolean => {
      if (!consumes(group, topic)) return false;
      return !isLenient || this.#stopsAllGroups || controls.of(group.name)?.settings.order === 'key';
    };
    const waitingGroups = groups.consumersOf(topic).filter(waits);
    const waiting = new Set(waitingGroups.map(({ name }) => name));

    const seal: Seal = { topicId, version, purpose, isLenient, isOpen, ends, peers, waiting, ...leadersMemory() };
    this.#set(topicId, [...this.of(topicId), seal]);
    if (this.#stopsAllGroups) this.#dropSurplus(topicId);
    return true;
  }

  /** Lenient seals do not count towards the limit, so the oldest one makes room. */
  #dropSurplus(topicId: number): void {
    const seals = this.of(topicId);
    if (seals.length <= StateLimits.maxSealsPerTopic) return;

    const surplus = seals.find(({ isLenient }) => isLenient);
    if (surplus === undefined) return;

    const remaining = seals.filter((seal) => seal !== surplus);
    this.#set(topicId, remaining);
    for (const group of surplus.waiting) this.#tables.listener?.onGroupChanged(group);
  }

  topicDropped({ id }: TopicState): void {
    for (const rows of [this.#sealing, this.#changes, this.#seals]) rows.delete(id);
  }

  clear(): void {
    for (const rows of [this.#sealing, this.#changes, this.#seals]) rows.clear();
  }

  pack(): Packed {
    const packSeal = (seal: Seal): PackedSeal => [
      seal.topicId,
      seal.version,
      seal.purpose,
      seal.isLenient,
      seal.isOpen,
      seal.ends,
      seal.peers,
      [...seal.waiting],
    ];
    return [[...this.#sealing], [...this.#changes], this.all().map(packSeal)];
  }

  unpack(packed: unknown): void {
    const [sealing, changes, seals] = packed as Packed;
    for (const row of sealing) this.#sealing.set(...row);
    for (const row of changes) this.#changes.set(...row);

    for (const [topicId, version, purpose, isLenient, isOpen, ends, peers, groups] of seals) {
      const waiting = new Set(groups);
      const seal: Seal = { topicId, version, purpose, isLenient, isOpen, ends, peers, waiting, ...leadersMemory() };
      this.#set(topicId, [...this.of(topicId), seal]);
    }
  }
}
