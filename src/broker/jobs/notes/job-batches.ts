import { BoundedMap } from '../../../base/bounded-map.ts';
import { readU32 } from '../../../base/bytes.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { parseMessageId } from '../../../protocol/message-id.ts';
import { Property } from '../../../protocol/properties.ts';
import { BATCH_HEADER_BYTES, batchCount } from '../../../protocol/record-batch.ts';
import { EntryType } from '../../../replica/types.ts';
import { WHOLE_BATCH } from '../../sending/references/state/delivery.ts';
import type { StoredPlace } from '../../storage/search/stored-entries.ts';
import { messageIndex } from '../../storage/search/stored-entries.ts';
import type { ReaderParts } from '../kept-results/kept-reader.ts';
import { propertyOf } from '../trace.ts';

const MAX_BATCHES = 8_192;

/** A place in the job's own topic. */
export interface Place {
  readonly queueId: number;
  readonly offset: number;
}

/** The job in one batch: the one that stored it, a replay, or a copy that retention has made. */
export interface JobInBatch {
  /** The position by which references name the batch. */
  readonly position: number;
  readonly index: number;
  /** Set in a replay with another body: the group for which the job's earlier progress no longer counts. */
  readonly endsProgressOf: string | undefined;
  /** Where the job is in its topic, if this batch replays its dead letter; otherwise empty. */
  readonly replayPlaces: readonly Place[];
}

/** A cache of the places of batches, by their positions. It is valid until retention relocates or trims. */
export type KnownPlaces = Map<number, readonly StoredPlace[]>;
export const newKnownPlaces = (): KnownPlaces => new BoundedMap(MAX_BATCHES);

/** What is cached of a batch: its headers, and which of its messages are replays of dead letters. */
interface Summary {
  readonly header: Uint8Array;
  /** By the index of each replay: its property `endsProgress`. */
  readonly replays: ReadonlyMap<number, string | undefined>;
}

/**
 * Finds the batches that have a job. `progress-reader.ts` and `progress-copier.ts` need them to tell whether a retry of
 * the job's dead letter, a *replay*, has ended its progress or has given the job another place.
 *
 * The Tracer could tell that, too. But it reads a whole batch and all its references for each job, which is quadratic
 * if all jobs of a batch are asked for. This class reads a batch once.
 */
export class JobBatches {
  readonly #parts: ReaderParts;
  /** By position. Applied entries never change. */
  readonly #summaries = new BoundedMap<number, Summary>(MAX_BATCHES);

  constructor(parts: ReaderParts) {
    this.#parts = parts;
  }

  /** @throws LedgerError REPAIRING, INTERNAL */
  async of(topicId: number, msgId: string, known: KnownPlaces = newKnownPlaces()): Promise<JobInBatch[]> {
    const { context, ids } = this.#parts;
    const id = parseMessageId(msgId);
    const found: JobInBatch[] = [];

    for (const position of await ids.findId(id.high, id.low)) {
      if (position < context.state.startPosition()) continue;
      const summary = this.#summaries.get(position) ?? (await this.#summarize(position));
      if (summary === null || readU32(summary.header, Entry.topicId) !== topicId) continue;
      const index = messageIndex(summary.header, id);
      if (index < 0) continue;

      const places = summary.replays.has(index) ? await this.#placesAt(position, known) : [];
      // A relocated copy of a replay can lie behind the progress that the replayed job has written, and must not end
      // it.
      const isCopy = summary.header[Entry.type] === EntryType.relocated;
      found.push({
        position: context.state.relocated.nameAt(position)?.name ?? position,
        index,
        endsProgressOf: isCopy ? undefined : summary.replays.get(index),
        replayPlaces: places.flatMap((place) => placeOfMessage(place, index) ?? []),
      });
    }
    return found;
  }

  async #summarize(position: number): Promise<Summary | null> {
    const { context, entries } = this.#parts;
    if (context.scheduler.shouldYield()) await context.scheduler.pause('request');
    const entry = await entries.at(position);
    if (entry === null) return null;

    const batch = entry.subarray(ENTRY_HEADER_BYTES);
    const replays = new Map<number, string | undefined>();
    for (let index = 0; index < batchCount(batch, 0); index++) {
      const isReplay = propertyOf(batch, index, Property.dlqOriginMessageId) !== undefined;
      if (isReplay) replays.set(index, propertyOf(batch, index, Property.endsProgress));
    }

    const summary = { header: new Uint8Array(entry.subarray(0, ENTRY_HEADER_BYTES + BATCH_HEADER_BYTES)), replays };
    this.#summaries.set(position, summary);
    return summary;
  }

  async #placesAt(position: number, known: KnownPlaces): Promise<readonly StoredPlace[]> {
    const { entries } = this.#parts;
    if (!known.has(position)) {
      const entry = await entries.at(position);
      known.set(position, entry === null ? [] : await entries.placesOf(entry));
    }
    return known.get(position) as readonly StoredPlace[];
  }
}

/** @returns null if the place has only other messages of the batch */
function placeOfMessage({ queue, baseOffset, reference }: StoredPlace, index: number): Place | null {
  const isWhole = reference === null || reference.messageIndex === WHOLE_BATCH;
  const distance = isWhole ? index : index - reference.messageIndex;
  const isThere = isWhole || (distance >= 0 && distance < reference.count);
  return isThere ? { queueId: queue.queueId, offset: baseOffset + distance } : null;
}
