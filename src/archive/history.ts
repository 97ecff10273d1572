import { crc32 } from '../base/crc.ts';
import type { Io } from '../io/io.ts';
import { type ObjectStore, StoreError, UnreadableObject, unlessUnreadable } from '../io/object-store.ts';
import { BLOCK_BYTES } from '../log/layout.ts';
import {
  decodeSnapshotHeader,
  encodeSnapshotHeader,
  SNAPSHOT_HEADER_BYTES,
  type SnapshotMeta,
} from '../log/metadata/snapshot-format.ts';
import { baseOf } from '../log/segments/segment.ts';
import { int, list, map, optional, type Schema, text, u32, u53, type Value } from '../protocol/schema.ts';
import { REPLACE_OR_GO_BACK } from './encrypted-store.ts';
import {
  beforeChunksAt,
  type Chunk,
  chunkName,
  chunkOf,
  endOfStatusHour,
  gapName,
  gapOf,
  HISTORY_FILE,
  isHistoryName,
  isStatusHour,
  type LogRange,
  MAX_CHUNK_BYTES,
  STATE_FILE,
  STATUS_FILE,
  STATUS_FOLDER,
  segmentFolder,
  segmentOf,
  statusName,
} from './names.ts';
import { readAhead } from './read-ahead.ts';

const FORMAT = 1;
/** Listings or deletions that are under way at the same time. */
const PARALLEL_CALLS = 8;
const NAMES_PER_STEP = 1_000;

const historyInfo = map({
  segmentBytes: int(2 * BLOCK_BYTES, Number.MAX_SAFE_INTEGER),
  /** Raft's term when the history began. */
  term: u32,
  /** Epoch of the membership, which never changes within a history. */
  epoch: u53,
});
export type HistoryInfo = Value<typeof historyInfo>;

const historyStatus = map({
  /** The uploader has stored the log up to this entry and position, except in gaps. */
  lastIndex: u53,
  endPosition: u53,
  /** The group committed nothing after `lastIndex` until this log time; 0: unknown. */
  completeUntilMs: u53,
  /** An uploader that still runs writes the status again before this time of its wall clock. */
  freshUntilMs: u53,
  term: u32,
  /** All broker groups that the uploader knew in its cluster. */
  groups: list(text),
  /** The uploader's setting standbyOf, if it has one. */
  standbyOf: optional(text),
  /** With `standbyOf`: the newest call of that site that the uploader has read; 0: none. Missing in version 0.5.0. */
  echo: optional(u53),
});
export type HistoryStatus = Value<typeof historyStatus>;

export interface HistoryPlace {
  readonly clusterId: string;
  readonly brokerName: string;
  /** See historyName(). */
  readonly name: string;
}

/** The objects in the folder of one segment. */
export interface ArchivedSegment {
  readonly base: number;
  /** The first segment of a log needs none. */
  readonly hasSnapshot: boolean;
  /** By position. Those of different leaders may overlap. */
  readonly chunks: readonly Chunk[];
}

export interface HeadSnapshot {
  readonly meta: SnapshotMeta;
  readonly state: Uint8Array;
}

/**
 * The objects of one history: one line of a broker group's log. A formation, a restore and `raft recover` each begin
 * another one, which depends on no other. All methods reject with a StoreError.
 */
export class History {
  readonly place: HistoryPlace;
  readonly info: HistoryInfo;
  readonly #store: ObjectStore;
  readonly #folder: string;
  readonly #scheduler: Io['scheduler'] | undefined;

  /**
   * @param store must be an EncryptedStore for chunks and snapshots
   * @param scheduler of a broker: a segment of a quiet group has too many names for one turn
   */
  constructor(store: ObjectStore, place: HistoryPlace, info: HistoryInfo, scheduler?: Io['scheduler']) {
    this.#scheduler = scheduler;
    this.place = place;
    this.info = info;
    this.#store = store;
    this.#folder = folderOf(place);
  }

  /** @returns null if its description is missing */
  static async open(store: ObjectStore, place: HistoryPlace): Promise<History | null> {
    const info = await readJson(store, `${folderOf(place)}/${HISTORY_FILE}`, historyInfo);
    return info === null ? null : new History(store, place, info);
  }

  /**
   * The histories in an archive, by cluster, group and age. Rejects if one has lost its description.
   * @param onGuess for a salvage: called instead of rejecting, and the description is guessed
   */
  static async find(
    store: ObjectStore,
    only: { readonly [K in keyof HistoryPlace]?: string | undefined } = {},
    onGuess?: (problem: string) => void,
  ): Promise<History[]> {
    const within = async (folder: string, wanted: string | undefined): Promise<string[]> =>
      (await store.list(folder)).filter((name) => wanted === undefined || name === wanted);
    const found: History[] = [];
    for (const clusterId of await within('', only.clusterId)) {
      for (const brokerName of await within(clusterId, only.brokerName)) {
        for (const name of (await within(`${clusterId}/${brokerName}`, only.name)).filter(isHistoryName)) {
          const place = { clusterId, brokerName, name };
          try {
            const history = await History.open(store, place);
            if (history !== null) found.push(history);
            else if (await hasSegments(store, folderOf(place)))
              throw new UnreadableObject(
                `${store.url}/${folderOf(place)}/${HISTORY_FILE} is missing; put it back, or delete its folder`,
              );
          } catch (error) {
            if (onGuess === undefined || !(error instanceof UnreadableObject)) throw error;
            onGuess(error.message);
            found.push(new History(store, place, await guessInfo(store, place)));
          }
        }
      }
    }
    return found;
  }

  get url(): string {
    return `${this.#store.url}/${this.#folder}`;
  }

  /** Bases of the segments that have objects, ascending. */
  async bases(): Promise<number[]> {
    return (await this.#store.list(this.#folder)).map(segmentOf).filter((base) => base !== null);
  }

  /**
   * @param fromPosition chunks that begin before it are left out. A quiet group has hundreds of thousands in a segment
   */
  async segment(base: number, fromPosition = 0): Promise<ArchivedSegment> {
    const after = fromPosition > base ? beforeChunksAt(fromPosition) : undefined;
    const names = await this.#store.list(`${this.#folder}/${segmentFolder(base)}`, after);
    const chunks: Chunk[] = [];
    for (const [at, name] of names.entries()) {
      const chunk = chunkOf(name);
      if (chunk !== null) chunks.push(chunk);
      if ((at + 1) % NAMES_PER_STEP === 0 && this.#scheduler?.shouldYield()) await this.#scheduler.pause('background');
    }
    return { base, hasSnapshot: names.includes(STATE_FILE), chunks };
  }

  /**
   * The segments from the one that holds `position` on, which may lack chunks that end before that position. Skips the
   * empty folders that some stores keep after a deletion.
   */
  async *segments(position = 0): AsyncGenerator<ArchivedSegment, void, void> {
    const bases = (await this.bases()).filter((base) => base + this.info.segmentBytes > position);
    for await (const [, segment] of readAhead(bases, shareOfCall, (base) =>
      this.segment(base, position - MAX_CHUNK_BYTES),
    ))
      if (segment.hasSnapshot || segment.chunks.length > 0) yield segment;
  }

  /** The newest status. */
  async status(): Promise<HistoryStatus | null> {
    return readJson(this.#store, (await this.#newestStatus()) ?? `${this.#folder}/${STATUS_FILE}`, historyStatus);
  }

  /** The parts of the log that retention removed before a leader had uploaded them. */
  async knownGaps(): Promise<LogRange[]> {
    return (await this.#store.list(this.#folder)).map(gapOf).filter((gap) => gap !== null);
  }

  /** The verified state before the first entry of a segment. */
  async snapshot(base: number): Promise<HeadSnapshot> {
    const name = this.#snapshotName(base);
    const url = `${this.#store.url}/${name}`;
    const bytes = await this.#get(name);
    const state = bytes.subarray(SNAPSHOT_HEADER_BYTES);
    try {
      const meta = decodeSnapshotHeader(bytes, url);
      if (meta.position === base + BLOCK_BYTES && meta.stateChecksum === crc32(state)) return { meta, state };
    } catch (error) {
      throw new UnreadableObject((error as Error).message, { cause: error });
    }
    throw new UnreadableObject(`${url} is not the snapshot of its segment; ${REPLACE_OR_GO_BACK}`);
  }

  /** The write groups in a chunk, not verified; see readLog(). */
  chunk(chunk: Chunk): Promise<Uint8Array> {
    return this.#get(this.#chunkName(chunk));
  }

  urlOf(chunk: Chunk): string {
    return `${this.#store.url}/${this.#chunkName(chunk)}`;
  }

  putInfo(): Promise<void> {
    return this.#putOnce(`${this.#folder}/${HISTORY_FILE}`, jsonOf(this.info));
  }

  /** Overwrites the single status that releases of feature level 8 read. */
  putStatus(status: HistoryStatus): Promise<void> {
    return this.#store.put(`${this.#folder}/${STATUS_FILE}`, jsonOf(status));
  }

  /**
   * Writes a status as a new object, since a bucket may forbid overwriting or keep every version. It supersedes that of
   * putStatus().
   */
  addStatus(status: HistoryStatus, logTimeMs: number): Promise<void> {
    return this.#putOnce(`${this.#folder}/${STATUS_FOLDER}/${statusName(status.term, logTimeMs)}`, jsonOf(status));
  }

  putGap(gap: LogRange): Promise<void> {
    return this.#putOnce(`${this.#folder}/${gapName(gap)}`, jsonOf(gap));
  }

  putSnapshot({ meta, state }: HeadSnapshot): Promise<void> {
    return this.#putOnce(
      this.#snapshotName(meta.position - BLOCK_BYTES),
      Buffer.concat([encodeSnapshotHeader(meta), state]),
    );
  }

  putChunk(chunk: Chunk, bytes: Uint8Array): Promise<void> {
    return this.#putOnce(this.#chunkName(chunk), bytes);
  }

  /** Deletes from the head on, so that no restore begins in a segment that is partly gone. */
  async deleteSegment(base: number): Promise<void> {
    const { hasSnapshot, chunks } = await this.segment(base);
    if (hasSnapshot) await this.#store.delete(this.#snapshotName(base));
    for (const chunk of chunks) await this.#store.delete(this.#chunkName(chunk));
  }

  /** Deletes the records of gaps before the segment with this base. */
  async deleteGaps(base: number): Promise<void> {
    for (const gap of await this.knownGaps())
      if (gap.toPosition <= base + BLOCK_BYTES) await this.#store.delete(`${this.#folder}/${gapName(gap)}`);
  }

  /** Deletes the statuses of the hours before this log time, except for the newest status. */
  async deleteStatuses(beforeMs: number): Promise<void> {
    const hours = (await this.#statusHours()).filter((hour) => endOfStatusHour(hour) <= beforeMs);
    const newest = hours.length === 0 ? null : await this.#newestStatus();
    for (const hour of hours) {
      const names = (await this.#statusesIn(hour)).filter((name) => name < (newest ?? ''));
      for await (const _ of readAhead(names, shareOfCall, (name) => this.#store.delete(name)));
    }
  }

  /** Deletes the description last, so that an interrupted call can be repeated. */
  async delete(onSegment?: () => void): Promise<void> {
    for (const base of await this.bases()) {
      onSegment?.();
      await this.deleteSegment(base);
    }
    await this.deleteGaps(Number.POSITIVE_INFINITY);
    await this.deleteStatuses(Number.POSITIVE_INFINITY);
    const newest = await this.#newestStatus();
    if (newest !== null) await this.#store.delete(newest);
    for (const name of [STATUS_FILE, HISTORY_FILE]) await this.#store.delete(`${this.#folder}/${name}`);
  }

  async #get(name: string): Promise<Uint8Array> {
    const bytes = await this.#store.get(name);
    if (bytes === null) throw new UnreadableObject(`${this.#store.url}/${name} is missing; ${REPLACE_OR_GO_BACK}`);
    return bytes;
  }

  /**
   * Equal names have equal content. So a write that a locked bucket refuses is done if an earlier attempt or leader has
   * made it.
   */
  async #putOnce(name: string, bytes: Uint8Array): Promise<void> {
    try {
      await this.#store.put(name, bytes);
    } catch (error) {
      if ((await this.#store.get(name).catch(() => null)) === null) throw error;
    }
  }

  async #statusHours(): Promise<string[]> {
    return (await this.#store.list(`${this.#folder}/${STATUS_FOLDER}`)).filter(isStatusHour);
  }

  async #statusesIn(hour: string): Promise<string[]> {
    const folder = `${this.#folder}/${STATUS_FOLDER}/${hour}`;
    return (await this.#store.list(folder))
      .filter((name) => name.endsWith(STATUS_FILE))
      .map((name) => `${folder}/${name}`);
  }

  async #newestStatus(): Promise<string | null> {
    for (const hour of (await this.#statusHours()).reverse()) {
      const newest = (await this.#statusesIn(hour)).at(-1);
      if (newest !== undefined) return newest;
    }
    return null;
  }

  #snapshotName(base: number): string {
    return `${this.#folder}/${segmentFolder(base)}/${STATE_FILE}`;
  }

  #chunkName(chunk: Chunk): string {
    return `${this.#folder}/${segmentFolder(baseOf(chunk.position, this.info.segmentBytes))}/${chunkName(chunk)}`;
  }
}

const shareOfCall = (): number => 1 / PARALLEL_CALLS;

const jsonOf = (fields: object): Uint8Array =>
  Buffer.from(`${JSON.stringify({ format: FORMAT, ...fields }, null, 2)}\n`);

/** The broker groups that a history's cluster had, but that have no history among `all`. */
export async function groupsWithoutArchive(history: History, all: readonly History[]): Promise<string[]> {
  const archived = all
    .filter(({ place }) => place.clusterId === history.place.clusterId)
    .map(({ place }) => place.brokerName);
  const status = await history.status().catch(unlessUnreadable);
  return status?.groups.filter((name) => !archived.includes(name)) ?? [];
}

const folderOf = ({ clusterId, brokerName, name }: HistoryPlace): string => `${clusterId}/${brokerName}/${name}`;

/** For reading, any segment size will do that has the same segment heads. */
async function guessInfo(store: ObjectStore, place: HistoryPlace): Promise<HistoryInfo> {
  const divisor = (a: number, b: number): number => (b === 0 ? a : divisor(b, a % b));
  const bases = (await store.list(folderOf(place))).map((name) => segmentOf(name) ?? 0);
  return { segmentBytes: bases.reduce(divisor, 0) || 2 ** 50, term: 0, epoch: 0 };
}

/** Some stores keep folders for a while after their last object was deleted. */
async function hasSegments(store: ObjectStore, folder: string): Promise<boolean> {
  for (const name of await store.list(folder))
    if (segmentOf(name) !== null && (await store.list(`${folder}/${name}`)).length > 0) return true;
  return false;
}

async function readJson<T>(store: ObjectStore, name: string, schema: Schema<T>): Promise<T | null> {
  const bytes = await store.get(name);
  if (bytes === null) return null;
  let format: number;
  try {
    const fields: unknown = JSON.parse(new TextDecoder().decode(bytes));
    format = map({ format: u32 })(fields, 'file').format;
    if (format === FORMAT) return schema(fields, 'file');
  } catch (error) {
    const remedy = name.endsWith(STATUS_FILE) ? 'delete it: a restore does not need it' : 'put back an intact copy';
    throw new UnreadableObject(`${store.url}/${name} is damaged; ${remedy}`, { cause: error });
  }
  throw new StoreError(
    `${store.url}/${name} has format ${format}, which this release does not know; use the release that wrote it`,
  );
}
