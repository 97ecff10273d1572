import type { ErrorCode } from '../../../protocol/errors.ts';
import { keyLayoutOf, openPlaces } from '../../../protocol/open-places.ts';
import type { TopicShare } from '../../../protocol/operations/routes.ts';
import { StateLimits } from '../../limits.ts';
import { LevelOf } from '../../settings/state/feature-level.ts';
import type { CommandsIn } from '../../state/command.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../state/state-table.ts';
import type { TopicState, Topics } from '../../topics/state/topics.ts';
import type { KEY_MOVE_COMMANDS } from './commands.ts';

/** The places of a topic that took sends. They give each key its queue. */
export type Layout = readonly TopicShare[];
type PackedLayout = readonly (readonly [brokerName: string, queues: number])[];

/** While it lasts, the leader delivers no delayed message of the topic whose ordering key has another queue. */
export interface Hold {
  /** The last entry since which a message may be in the wrong queue. Only a walk that began after it ends the hold. */
  readonly index: number;
  /** The log's end when the hold began. The timers that it has postponed lie behind it. */
  readonly position: number;
  readonly sinceMs: number;
  /** When a command last asked this leader for a parcel. It is not part of the state. */
  walkedMs?: number;
}

interface Tables {
  readonly topics: Topics;
  readonly appliedIndex: number;
  readonly endPosition: number;
  readonly logTimeMs: number;
}

type Packed = readonly [
  armed: (readonly [topicId: number, version: number, layout: PackedLayout])[],
  former: (readonly [topicId: number, layouts: PackedLayout[]])[],
  holds: (readonly [topicId: number, index: number, position: number, sinceMs: number])[],
];

const packLayout = (layout: Layout): PackedLayout => layout.map(({ brokerName, queues }) => [brokerName, queues]);
const unpackLayout = (packed: PackedLayout): Layout => packed.map(([brokerName, queues]) => ({ brokerName, queues }));

/**
 * Remembers where the keys of topics were, and which topics still have delayed messages there
 * (docs/internals/decisions/0045). A command arms a topic before it seals it, so a client that cannot carry the messages
 * starts no hold. All maps are by topic id.
 */
export class KeyMoves implements StateTable, CommandHandler<typeof KEY_MOVE_COMMANDS> {
  readonly name = 'keyMoves';
  readonly level = LevelOf.keyMoves;
  readonly holds = new Map<number, Hold>();
  readonly #tables: Tables;
  readonly #armed = new Map<number, { readonly version: number; readonly layout: Layout }>();
  /** Oldest first. */
  readonly #former = new Map<number, readonly Layout[]>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  formerLayouts(topicId: number): readonly Layout[] {
    return this.#former.get(topicId) ?? [];
  }

  handle(command: CommandsIn<typeof KEY_MOVE_COMMANDS>): CommandResult {
    const topic = this.#tables.topics.withId(command.topicId);
    if (topic === undefined) return resultOf('TOPIC_NOT_FOUND');

    switch (command.type) {
      case 'keyMoveArm':
        return resultOf(this.#arm(topic, command.version));
      case 'keyMoveHold':
        this.#hold(topic.id);
        break;
      case 'keyMoveSettle':
        if (this.holds.get(topic.id)?.index === command.index) this.holds.delete(topic.id);
    }
    return resultOf(null);
  }

  #arm(topic: TopicState, version: number): ErrorCode | null {
    if (topic.version !== version) return 'TOPIC_CONFLICT';

    this.#armed.set(topic.id, { version, layout: openPlaces(topic.placement) });
    return null;
  }

  #hold(topicId: number): void {
    const { appliedIndex: index, endPosition, logTimeMs: sinceMs } = this.#tables;
    this.holds.set(topicId, { index, position: this.holds.get(topicId)?.position ?? endPosition, sinceMs });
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
    this.#hold(id);
  }

  topicDropped({ id }: TopicState): void {
    for (const rows of [this.#armed, this.#former, this.holds]) rows.delete(id);
  }

  clear(): void {
    for (const rows of [this.#armed, this.#former, this.holds]) rows.clear();
  }

  pack(): Packed {
    return [
      Array.from(this.#armed, ([topicId, { version, layout }]) => [topicId, version, packLayout(layout)]),
      Array.from(this.#former, ([topicId, layouts]) => [topicId, layouts.map(packLayout)]),
      Array.from(this.holds, ([topicId, { index, position, sinceMs }]) => [topicId, index, position, sinceMs]),
    ];
  }

  unpack(packed: unknown): void {
    const [armed, former, holds] = packed as Packed;
    for (const [topicId, version, layout] of armed) this.#armed.set(topicId, { version, layout: unpackLayout(layout) });
    for (const [topicId, layouts] of former) this.#former.set(topicId, layouts.map(unpackLayout));
    for (const [topicId, index, position, sinceMs] of holds) this.holds.set(topicId, { index, position, sinceMs });
  }
}
