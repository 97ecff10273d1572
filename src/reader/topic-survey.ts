import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import { LogReplay, type ReplayHooks } from './log-replay.ts';
import { savedState } from './offline-state.ts';
import type { LogSource, SnapshotName } from './source.ts';

/** Store times, both ends included. */
export interface TimeRange {
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
}

/** The log between two snapshots at segment heads: one segment, unless a snapshot is missing. */
export interface Span {
  /** null: the start of the source. */
  readonly from: SnapshotName | null;
  readonly fromPosition: number;
  readonly toPosition: number;
  readonly lastIndex: number;
}

/** One of the topics that had a name, as far as it lies within the surveyed range of one log. */
export interface Incarnation {
  readonly topicId: number;
  /** The same in all broker groups. A merge changes it, and the last one counts. */
  incarnation: number;
  /** Log time from which it is known to exist. */
  readonly fromMs: number;
  deletedMs: number | null;
  /** The last entry of the range after which it still exists. */
  lastIndex: number;
  /** The shift of offsets at that entry. */
  shift: number;
  /** The parts of the log in which it grew. */
  readonly spans: Span[];
}

/** What a state says about the topic. */
interface Sighting {
  readonly logTimeMs: number;
  readonly nextTopicId: number;
  readonly topic: {
    readonly topicId: number;
    readonly incarnation: number;
    readonly shift: number;
    readonly messages: number;
  } | null;
}

interface Boundary extends Sighting {
  readonly name: SnapshotName | null;
}

/**
 * Finds the incarnations of a topic within a range of committed entries, and where they got messages. Most segments
 * need not be read for that: the snapshots at both ends show it. Only those in which the topic may have been created or
 * deleted are replayed, and the last one.
 * @throws SourceError if one of these has a gap
 */
export async function surveyTopic(
  source: LogSource,
  topic: string,
  range: TimeRange & { readonly lastIndex?: number | undefined },
  hooks: ReplayHooks = {},
): Promise<Incarnation[]> {
  const { sinceMs = 0, untilMs = Infinity, lastIndex = Infinity } = range;
  const survey = new Survey(source, topic, untilMs, hooks);
  let start: Boundary | null = null;
  for (const name of source.snapshots) {
    if (name.position % source.segmentBytes !== BLOCK_BYTES || name.position < source.startPosition) continue;
    const state = await savedState(source, name);
    if (state === null) continue;
    const end = { ...sightingIn(state, topic), name };
    if (end.logTimeMs > untilMs || name.index > lastIndex) break;
    if (name.position > source.startPosition && end.logTimeMs >= sinceMs) await survey.span(start, end);
    start = end;
  }
  await survey.rest(start, lastIndex);
  return [...survey.found.values()].filter(({ deletedMs }) => (deletedMs ?? Infinity) >= sinceMs);
}

function sightingIn(state: BrokerStateMachine, name: string): Sighting {
  const topic = state.topics.named(name);
  const messages = topic?.queues.reduce((sum, queue) => sum + queue.nextOffset, 0) ?? 0;
  return {
    logTimeMs: state.logTimeMs,
    nextTopicId: state.topics.nextTopicId,
    topic:
      topic === undefined
        ? null
        : { topicId: topic.id, incarnation: topic.incarnation, shift: state.shift.current, messages },
  };
}

class Survey {
  /** By topic id. */
  readonly found = new Map<number, Incarnation>();
  readonly #source: LogSource;
  readonly #topic: string;
  readonly #untilMs: number;
  readonly #hooks: ReplayHooks;

  constructor(source: LogSource, topic: string, untilMs: number, hooks: ReplayHooks) {
    this.#source = source;
    this.#topic = topic;
    this.#untilMs = untilMs;
    this.#hooks = hooks;
  }

  async span(start: Boundary | null, end: Boundary & { readonly name: SnapshotName }): Promise<void> {
    const span = this.#spanFrom(start, end.name.position, end.name.index);
    if (start?.topic != null && start.topic.topicId === end.topic?.topicId) {
      const incarnation = this.#seen(end.topic, start.logTimeMs, span.lastIndex);
      if (end.topic.messages > start.topic.messages) incarnation.spans.push(span);
    } else if (start === null || start.topic !== null || start.nextTopicId !== end.nextTopicId)
      await this.#replay(start, span);
  }

  /** The log after the last snapshot of the range. */
  rest(start: Boundary | null, lastIndex: number): Promise<void> {
    return this.#replay(start, this.#spanFrom(start, this.#source.committedPosition, lastIndex));
  }

  #spanFrom(start: Boundary | null, toPosition: number, lastIndex: number): Span {
    return {
      from: start?.name ?? null,
      fromPosition: start?.name?.position ?? this.#source.startPosition,
      toPosition,
      lastIndex,
    };
  }

  async #replay(start: Boundary | null, span: Span): Promise<void> {
    let alive = start?.topic == null ? null : this.#seen(start.topic, start.logTimeMs, start.name?.index ?? 0);
    const replay = new LogReplay(
      this.#source,
      { ...span, untilMs: this.#untilMs },
      {
        ...this.#hooks,
        onApplied: ({ index, logTimeMs }) => {
          const topic = replay.state.topics.named(this.#topic);
          const shift = replay.state.shift.current;
          if (alive !== null && alive.topicId !== topic?.id) alive.deletedMs = logTimeMs;
          alive =
            topic === undefined
              ? null
              : this.#seen({ topicId: topic.id, incarnation: topic.incarnation, shift }, logTimeMs, index);
        },
      },
    );
    const grown = new Set<number>();
    let toPosition = span.fromPosition;
    for await (const { group, units } of replay.groups()) {
      for (const { topic, topicId } of units) if (topic === this.#topic) grown.add(topicId);
      toPosition = group.header.position + group.header.sizeBytes;
    }
    for (const topicId of grown) {
      const incarnation = this.found.get(topicId) as Incarnation;
      incarnation.spans.push({ ...span, toPosition, lastIndex: incarnation.lastIndex });
    }
  }

  #seen(
    { topicId, incarnation, shift }: Pick<Incarnation, 'topicId' | 'incarnation' | 'shift'>,
    fromMs: number,
    lastIndex: number,
  ): Incarnation {
    const known = this.found.getOrInsert(topicId, {
      topicId,
      incarnation,
      fromMs,
      deletedMs: null,
      lastIndex,
      shift,
      spans: [],
    });
    known.incarnation = incarnation;
    known.lastIndex = lastIndex;
    known.shift = shift;
    return known;
  }
}
