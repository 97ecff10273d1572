import type { MessageId } from '../../../protocol/message-id.ts';
import { dlqTopicOf } from '../../../protocol/names.ts';
import type { JournalEvent } from '../../../protocol/operations/job-events.ts';
import type { QueueState } from '../../admin/topics/state/topics.ts';
import { sightingsFor } from '../job-state.ts';
import type { Sighting, Trace } from '../trace.ts';
import { type FormerPlace, formerPlacesOf } from './former-places.ts';
import { type Fact, type Facts, inOrder } from './journal-reader.ts';
import { type EventParts, isRemovedAt, journalOf } from './parts.ts';
import { EVERY_GROUP } from './state/journal.ts';
import { EventTexts } from './texts.ts';

const ENDS: ReadonlySet<JournalEvent> = new Set(['finished', 'deadLetter', 'skipped', 'removed']);

interface Place extends Pick<Sighting, 'queue' | 'offset' | 'expiresAtMs'> {
  /** Missing: retention has deleted the message. */
  readonly sighting?: Sighting;
}

/**
 * One *run* of a job: its events at one offset, from being stored to an end. A retry of its dead letter stores the job
 * again, and begins a further run.
 */
export interface JobRun extends Place, Facts {
  /** The log time at which the run has begun, as far as that is known. */
  readonly sinceMs: number;
  readonly isRemoved: boolean;
}

/**
 * Finds the runs of one job, and reads their events from the journal. They give the job's history, and its state once
 * retention has deleted its message. Use one object for one request.
 */
export class JobRuns {
  readonly trace: Trace;
  readonly texts: EventTexts;
  readonly #parts: EventParts;
  readonly #id: MessageId;
  #former: Promise<FormerPlace[]> | undefined;

  constructor(parts: EventParts, trace: Trace, id: MessageId) {
    this.#parts = parts;
    this.trace = trace;
    this.#id = id;
    this.texts = new EventTexts(parts.entries);
  }

  /** @returns the runs, oldest first, without the lines that handlers have logged @throws LedgerError REPAIRING */
  async of(group: string): Promise<JobRun[]> {
    const runs: JobRun[] = [];
    for (const place of await this.#placesOf(group)) {
      const run = await this.#runAt(group, place);
      if (run.sighting !== undefined || run.facts.length > 0) runs.push(run);
    }
    return runs.sort((a, b) => a.sinceMs - b.sinceMs || Number(isReplay(a)) - Number(isReplay(b)));
  }

  /** The dead letters that the runs have left, oldest first. */
  lettersOf(group: string): Sighting[] {
    const letters = this.trace.sightings.filter(({ queue }) => queue.topic.name === dlqTopicOf(group));
    return distinct(letters).sort((a, b) => (a.offset as number) - (b.offset as number));
  }

  async #placesOf(group: string): Promise<Place[]> {
    const { topic } = this.trace;
    // A message that retention has copied is seen twice. The original, which is found last, knows more.
    const seen = sightingsFor(group, this.trace).filter(({ queue }) => queue.topic === topic);
    const places: Place[] = seen.toReversed().map((sighting) => ({ ...sighting, sighting }));
    if (places.some((place) => !isReplay(place))) return distinct(places);

    // Retention has deleted the original message, so other entries must tell its place (`former-places.ts`).
    this.#former ??= formerPlacesOf(this.#parts, this.texts, topic, this.#id);
    const taken = (await this.#former).filter((place) => place.group === group);
    const origins = this.lettersOf(group).flatMap(({ origin }) => (origin?.topicId === topic.id ? origin : []));
    const former = [...taken, ...origins].map(
      (place): Place => ({
        expiresAtMs: Number.POSITIVE_INFINITY,
        ...place,
        queue: topic.queues[place.queueId] as QueueState,
      }),
    );
    return distinct([...places, ...former]);
  }

  async #runAt(group: string, place: Place): Promise<JobRun> {
    const { queue, offset, sighting } = place;
    const delayed = sighting === undefined ? [] : await this.#whileDelayed(sighting);
    const sinceMs = sighting === undefined ? 0 : Math.min(sighting.stored.addedMs, sighting.timeMs);
    if (offset === null) {
      // Retention can delete the entry that has cancelled a job before the job's own.
      const isRemoved = sighting?.isCancelled === true;
      return { ...place, sinceMs, facts: delayed, isRemoved, isComplete: !isRemoved || delayed.length > 0 };
    }

    const journal = journalOf(this.#parts, group, queue.topic);
    const fromMs = sighting?.timeMs ?? 0;
    const own = await journal.ofJob(queue.queueId, offset, fromMs);
    const firstMs = own.facts[0]?.timeMs ?? Number.MAX_SAFE_INTEGER;
    const resets = await journal.resets(queue.queueId, sighting === undefined ? firstMs : fromMs);

    // A crowded table of removed jobs forgets those whose messages are deleted. The journal still has their removal.
    const isInTable = isRemovedAt(this.#parts, group, queue, offset);
    return {
      ...place,
      sinceMs: sighting === undefined ? firstMs : sinceMs,
      facts: [...delayed, ...withResets(own.facts, resets.facts, offset, isInTable || sighting === undefined)],
      isRemoved: isInTable || own.facts.some(({ type }) => type === 'removed'),
      isComplete: own.isComplete && resets.isComplete,
    };
  }

  async #whileDelayed({ queue, stored }: Sighting): Promise<Fact[]> {
    if (stored.dueAtMs === undefined) return [];
    return (await journalOf(this.#parts, EVERY_GROUP, queue.topic).ofJob(stored.index, stored.position)).facts;
  }
}

const isReplay = ({ sighting }: Place): boolean => sighting?.isReplay === true;

/** Keeps the first of equal places. */
function distinct<T extends Pick<Place, 'queue' | 'offset'>>(places: readonly T[]): T[] {
  const byPlace = new Map<string, T>();
  for (const place of places) byPlace.getOrInsert(`${place.queue.queueId} ${place.offset}`, place);
  return [...byPlace.values()];
}

/**
 * Adds what the resets of its queue have done to the job at `offset`. A reset that passes an unfinished job skips it. A
 * reset that goes back to the job lets it begin again, which is no event if the job has not begun.
 * @param staysRemoved false: a removal has ended with the deletion of the group
 */
function withResets(facts: readonly Fact[], resets: readonly Fact[], offset: number, staysRemoved: boolean): Fact[] {
  const all: Fact[] = [];
  for (const fact of inOrder([...facts, ...resets])) {
    const last = all.at(-1)?.type ?? 'reset';
    if (fact.type !== 'reset') all.push(fact);
    else if (last === 'removed' && staysRemoved) continue;
    else if (offset >= fact.offset && last !== 'reset') all.push(fact);
    else if (offset < fact.offset && !ENDS.has(last)) all.push({ ...fact, type: 'skipped' });
  }
  return all;
}
