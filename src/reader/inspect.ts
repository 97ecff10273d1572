import { alignUp } from '../base/bytes.ts';
import type { BrokerStateMachine } from '../broker/state/state-machine.ts';
import { rangeOf } from '../broker/streams/groups/describe.ts';
import { forEachEntry, newEntryView } from '../log/group-codec.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import { baseOf } from '../log/segments/segment.ts';
import type { GroupHeader } from '../log/types.ts';
import type { StoredRange } from '../protocol/operations/topics.ts';
import { bringsMessages } from '../replica/types.ts';
import { type Gap, LogReplay, type ReplayHooks } from './log-replay.ts';
import type { LogSource, SegmentFile, SnapshotName } from './source.ts';

/** Limit of the lists that grow with the log. */
const MAX_LISTED = 10_000;

/** Consecutive intact groups with something in common. */
export interface Stretch {
  firstIndex: number;
  lastIndex: number;
  fromMs: number;
  toMs: number;
  sizeBytes: number;
}

export interface TopicSummary {
  readonly topic: string;
  readonly incarnation: number;
  readonly queues: readonly StoredRange[];
  /** The offset at which they once began. Missing: 0. */
  readonly shift?: number;
}

export interface LogReport {
  readonly source: string;
  readonly brokerName: string;
  readonly segmentBytes: number;
  /** The segments of an archive have no file. */
  readonly segments: readonly (Stretch & Partial<SegmentFile> & { readonly base: number })[];
  readonly terms: readonly (Stretch & { readonly term: number })[];
  /** Entries at the end that are not known to be committed. */
  readonly uncertainEntries: number;
  /** The last state that is known: at the log's end, unless no snapshot follows a gap. */
  readonly state: {
    readonly index: number;
    readonly featureLevel: number;
    readonly digest: number;
    readonly topics: readonly TopicSummary[];
    readonly consumerGroups: number;
    readonly openTransactions: number;
  };
  /** Snapshots whose digests equal that of the replayed state. */
  readonly comparedSnapshots: number;
  readonly gaps: readonly Gap[];
  /** Damaged files and objects, and snapshots that contradict the log. */
  readonly faults: readonly string[];
}

/** Verifies and replays a whole source, and compares each snapshot with the replayed state. */
export async function inspect(source: LogSource, hooks: ReplayHooks = {}): Promise<LogReport> {
  const segments: (Stretch & Partial<SegmentFile> & { base: number })[] = [];
  const terms: (Stretch & { term: number })[] = [];
  const gaps: Gap[] = [];
  const unchecked = new Map(source.snapshots.map((name) => [name.index, name]));
  let uncertainEntries = 0;
  let comparedSnapshots = 0;
  const replay = new LogReplay(source, {}, hooks);
  for await (const step of replay.steps()) {
    if (step.kind === 'gap') {
      if (gaps.length < MAX_LISTED) gaps.push(step.gap);
      continue;
    }
    const { header } = step.group;
    const base = baseOf(header.position, source.segmentBytes);
    if (segments.at(-1)?.base !== base)
      segments.push({ base, ...emptyStretch(header), ...(await source.segmentFile?.(base)) });
    if (terms.at(-1)?.term !== header.term) terms.push({ term: header.term, ...emptyStretch(header) });
    if (terms.length > MAX_LISTED) terms.shift();
    for (const stretch of [segments.at(-1), terms.at(-1)]) extend(stretch as Stretch, header);
    if (header.position >= source.committedPosition) uncertainEntries += header.entryCount;
    const snapshot = step.units === null ? undefined : unchecked.get(header.lastIndex);
    if (snapshot === undefined) continue;
    unchecked.delete(snapshot.index);
    if (await agrees(source, snapshot, replay.state, step.group.lastChecksum)) comparedSnapshots++;
  }
  for (const name of unchecked.values()) await source.loadSnapshot(name);
  const { name, brokerName, segmentBytes } = source;
  const state = summaryOf(replay.state);
  const faults = source.faults.list();
  return {
    source: name,
    brokerName,
    segmentBytes,
    segments,
    terms,
    uncertainEntries,
    state,
    comparedSnapshots,
    gaps,
    faults,
  };
}

async function agrees(
  source: LogSource,
  name: SnapshotName,
  state: BrokerStateMachine,
  checksum: number,
): Promise<boolean> {
  const meta = (await source.loadSnapshot(name))?.meta;
  if (meta === undefined) return false;
  if (meta.stateDigest === state.digest() && meta.previousChecksum === checksum) return true;
  const what =
    meta.previousChecksum === checksum
      ? `has the digest ${meta.stateDigest}, but the log gives ${state.digest()}`
      : 'belongs to another log';
  source.faults.add(`${source.name}: the snapshot at index ${name.index} ${what}`);
  return false;
}

function emptyStretch({ firstIndex, logTimeMs }: GroupHeader): Stretch {
  return { firstIndex, lastIndex: firstIndex, fromMs: logTimeMs, toMs: logTimeMs, sizeBytes: 0 };
}

function extend(stretch: Stretch, { lastIndex, logTimeMs, sizeBytes }: GroupHeader): void {
  stretch.lastIndex = lastIndex;
  stretch.toMs = logTimeMs;
  stretch.sizeBytes += sizeBytes;
}

function summaryOf(state: BrokerStateMachine): LogReport['state'] {
  const shift = state.shift.current;
  const topics = state.topics
    .all()
    .filter((topic) => !state.timers.waitIn(topic))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, incarnation, queues }) => ({
      topic: name,
      incarnation,
      queues: queues
        .map(rangeOf)
        .map((range) => ({ ...range, minOffset: range.minOffset + shift, maxOffset: range.maxOffset + shift })),
      ...(shift > 0 && { shift }),
    }));
  return {
    index: state.appliedIndex,
    featureLevel: state.featureLevel,
    digest: state.digest(),
    topics,
    consumerGroups: state.groups.size,
    openTransactions: state.transactions.halfMessages.size,
  };
}

/** Whether entries with messages, of whichever topic, follow the part that is known to be committed. */
export async function hasUncertainEnd(source: LogSource, untilMs = Infinity): Promise<boolean> {
  if (source.committedPosition === Infinity) return false;
  let has = false;
  for await (const { header, bytes } of source.groups(alignUp(source.committedPosition, BLOCK_BYTES), Infinity)) {
    if (header.logTimeMs > untilMs) break;
    forEachEntry(bytes, newEntryView(), ({ type }) => {
      has ||= bringsMessages(type);
    });
    if (has) break;
  }
  return has;
}
