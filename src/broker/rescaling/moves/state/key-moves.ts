import type { ErrorCode } from '../../../../protocol/errors.ts';
import { keyLayoutOf, openPlaces } from '../../../../protocol/open-places.ts';
import type { TopicShare } from '../../../../protocol/operations/routes.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { TopicState, Topics } from '../../../admin/topics/state/topics.ts';
import { StateLimits } from '../../../limits.ts';
import type { CommandsIn } from '../../../state/command.ts';
import type { CommandOf } from '../../../state/commands.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../../state/state-table.ts';
import type { KEY_MOVE_COMMANDS } from './commands.ts';

/** The broker groups that take a topic's sends, with their numbers of queues. They give each key its queue. */
export type Layout = readonly TopicShare[];
type PackedLayout = readonly (readonly [brokerName: string, queues: number])[];

/**
 * A *hold* lasts from a change that moves a topic's keys until its delayed messages have followed them. Meanwhile the
 * leader delivers no delayed message whose ordering key has another queue, and no successor (`../held-timers.ts`).
 */
export interface Hold {
  /**
   * The index of the entry that has started or last renewed the hold. `moveSettle` must name it, which proves that the
   * command's walk began after that entry.
   */
  readonly index: number;
  /** The log's end when the hold began. A timer that the hold has postponed has a higher position. */
  readonly position: number;
  readonly sinceMs: number;
  /** The number of changes that have moved keys since it began. */
  readonly changes: number;
  /** The last entry that has postponed a timer of the topic; 0 if there is none. */
  postponedIndex: number;
  /** When a command last asked this leader for a parcel. This and the next fields are not part of the state. */
  walkedMs?: number;
  /** The index of an entry up to which this leader has loaded all postponed successors. */
  releasedIndex?: number;
  /** Until this log time, a delay level stops at a held message instead of postponing it, so that the hold can end. */
  pausedUntilMs?: number;
}

/** The entry that has ended a hold. */
interface Settle {
  readonly index: number;
  readonly logTimeMs: number;
}

const NO_SETTLE: Settle = { index: 0, logTimeMs: 0 };

interface Tables {
  readonly topics: Topics;
  readonly moves: { readonly parcels: ReadonlyMap<number, unknown> };
  readonly appliedIndex: number;
  readonly endPosition: number;
  readonly logTimeMs: number;
}

type Packed = readonly [
  armed: (readonly [topicId: number, version: number, layout: PackedLayout])[],
  former: (readonly [topicId: number, layouts: PackedLayout[]])[],
  holds: (readonly [
    topicId: number,
    index: number,
    position: number,
    sinceMs: number,
    changes: number,
    postponed: number,
  ])[],
  lastSettle: readonly [index: number, logTimeMs: number],
];

const packLayout = (layout: Layout): PackedLayout => layout.map(({ brokerName, queues }) => [brokerName, queues]);
const unpackLayout = (packed: PackedLayout): Layout => packed.map(([brokerName, queues]) => ({ brokerName, queues }));

/**
 * The former layouts of topics, and their holds (docs/internals/decisions/0045). All maps are by topic id.
 *
 * A change starts a hold only if its command has *armed* the topic before the seal. A client that cannot carry delayed
 * messages does not arm, and so starts no hold that it could not end.
 */
export class KeyMoves implements StateTable, CommandHandler<typeof KEY_MOVE_COMMANDS> {
  readonly name = 'keyMoves';
  readonly level = LevelOf.keyMoves;
  readonly holds = new Map<number, Hold>();
  /**
   * The end of the last hold, of any topic. Apply refuses a postponement that was decided before it
   * (`sending/delay/state/timers.ts`).
   */
  lastSettle = NO_SETTLE;
  readonly #tables: Tables;
  /** The layout of each armed topic. `keyMoveArm` adds an entry, and the topic's next record removes it. */
  readonly #armed = new Map<number, { readonly version: number; readonly layout: Layout }>();
  /** The layouts from which changes have moved keys, oldest first. They tell whether a key has ever chosen a queue. */
  readonly #former = new Map<number, readonly Layout[]>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  formerLayouts(topicId: number): readonly Layout[] {
    return this.#former.get(topicId) ?? [];
  }

  /** The layouts from which the changes under the topic's hold have moved keys. */
  unsettledLayouts(topicId: number): readonly Layout[] {
    const changes = this.holds.get(topicId)?.changes ?? 0;
    return changes === 0 ? [] : this.formerLayouts(topicId).slice(-changes);
  }

  handle(command: CommandsIn<typeof KEY_MOVE_COMMANDS>): CommandResult {
    const topic = this.#tables.topics.withId(command.topicId);
    if (topic === undefined) return resultOf('TOPIC_NOT_FOUND');

    switch (command.type) {
      case 'keyMoveArm':
        return resultOf(this.#arm(topic, command.version));
      case 'keyMoveHold':
        this.#hold(topic.id, 0);
        break;
      case 'keyMoveSettle':
        this.#settle(command);
    }
    return resultOf(null);
  }

  #arm(topic: TopicState, version: number): ErrorCode | null {
    if (topic.version !== version) return 'TOPIC_CONFLICT';

    this.#armed.set(topic.id, { version, layout: openPlaces(topic.placement) });
    return null;
  }

  /** Starts or renews the topic's hold. @param newChanges 1 if a change of the topic is the reason; 0 if a parcel is */
  #hold(topicId: number, newChanges: number): void {
    const { appliedIndex: index, endPosition, logTimeMs: sinceMs } = this.#tables;
    const { position = endPosition, changes = 0, postponedIndex = 0 } = this.holds.get(topicId) ?? {};
    this.holds.set(topicId, { index, position, sinceMs, changes: changes + newChanges, postponedIndex });
  }

  /**
   * The hold stays while a successor is postponed or in a parcel, because later messages of its key would overtake it.
   */
  #settle({ topicId, index, asOf }: CommandOf<'keyMoveSettle'>): void {
    const { appliedIndex, logTimeMs, moves } = this.#tables;
    const hold = this.holds.get(topicId);
    if (hold?.index !== index || hold.postponedIndex > asOf || moves.parcels.has(topicId)) return;

    this.holds.delete(topicId);
    this.lastSettle = { index: appliedIndex, logTimeMs };
  }

  /** Any later record disarms the topic: it has the new placement, or reopens the old one. */
  topicChanged({ id, version, placement }: TopicState): void {
    const armed = this.#armed.get(id);
    if (armed === undefined || armed.version === version) return;

    this.#armed.delete(id);
    const before = keyLayoutOf(armed.layout);
    if (before === keyLayoutOf(placement)) return;

    const others = this.formerLayouts(id).filter((layout) => keyLayoutOf(layout) !== before);
    this.#former.set(id, [...others, armed.layout].slice(-StateLimits.maxFormerLayouts));
    this.#hold(id, 1);
  }

  topicDropped({ id }: TopicState): void {
    for (const rows of [this.#armed, this.#former, this.holds]) rows.delete(id);
  }

  clear(): void {
    for (const rows of [this.#armed, this.#former, this.holds]) rows.clear();
    this.lastSettle = NO_SETTLE;
  }

  pack(): Packed {
    return [
      Array.from(this.#armed, ([topicId, { version, layout }]) => [topicId, version, packLayout(layout)]),
      Array.from(this.#former, ([topicId, layouts]) => [topicId, layouts.map(packLayout)]),
      Array.from(this.holds, ([topicId, { index, position, sinceMs, changes, postponedIndex }]) => [
        topicId,
        index,
        position,
        sinceMs,
        changes,
        postponedIndex,
      ]),
      [this.lastSettle.index, this.lastSettle.logTimeMs],
    ];
  }

  unpack(packed: unknown): void {
    const [armed, former, holds, [settleIndex, settledMs]] = packed as Packed;
    for (const [topicId, version, layout] of armed) this.#armed.set(topicId, { version, layout: unpackLayout(layout) });
    for (const [topicId, layouts] of former) this.#former.set(topicId, layouts.map(unpackLayout));
    for (const [topicId, index, position, sinceMs, changes, postponedIndex] of holds) {
      this.holds.set(topicId, { index, position, sinceMs, changes, postponedIndex });
    }
    this.lastSettle = { index: settleIndex, logTimeMs: settledMs };
  }
}
