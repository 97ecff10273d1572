import { readU53 } from '../../../base/bytes.ts';
import { ENTRY_HEADER_BYTES, Entry } from '../../../log/layout.ts';
import { parseMessageId } from '../../../protocol/message-id.ts';
import { Property } from '../../../protocol/properties.ts';
import { EntryType } from '../../../replica/types.ts';
import { positionsWithKey } from '../../search/key-positions.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { TopicState } from '../../topics/state/topics.ts';
import type { ReaderParts } from '../kept-results/kept-reader.ts';
import { finishHash } from '../state/finish-hash.ts';
import { propertyOf, type Tracer } from '../trace.ts';
import { commandsIn, type FoundNote, type NoteReader } from './note-reader.ts';

interface Parts extends ReaderParts {
  readonly notes: NoteReader;
  readonly tracer: Tracer;
}

interface Place {
  readonly group: string;
  readonly topicId: number;
  readonly queueId: number;
  readonly offset: number;
}

/**
 * Finds the progress from which a job continues. That is its newest note, unless a later entry has ended it: a finish,
 * or a replay with another body. Such an entry stays in the log for at least as long as the note, and ended progress is
 * never copied. So ended progress does not come back.
 */
export class ProgressReader {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** @param id in upper case @throws LedgerError REPAIRING, INTERNAL */
  async current(topic: TopicState, group: string, id: string): Promise<FoundNote | undefined> {
    const { context, notes } = this.#parts;
    for (;;) {
      const start = context.state.startPosition();
      const note = await notes.progress(topic, group, id);
      const hasEnded = note !== undefined && (await this.#hasEnded(topic, group, id, note));
      // After a trim, the note may be a copy in the part of the index that was searched first.
      if (context.state.startPosition() === start) return hasEnded ? undefined : note;
    }
  }

  async #hasEnded(topic: TopicState, group: string, id: string, note: FoundNote): Promise<boolean> {
    const { entries, tracer } = this.#parts;
    const places: Place[] = [{ group, topicId: topic.id, queueId: note.queueId, offset: note.offset }];

    for (const { entry, index } of await tracer.replaysOf(topic, parseMessageId(id))) {
      const isLater = entry[Entry.type] !== EntryType.relocated && readU53(entry, Entry.position) > note.position;
      if (isLater && propertyOf(entry.subarray(ENTRY_HEADER_BYTES), index, Property.endsProgress) === group)
        return true;

      // A replay can finish without a note of its own.
      for (const { queue, baseOffset } of await entries.placesOf(entry))
        places.push({ group, topicId: topic.id, queueId: queue.queueId, offset: baseOffset + index });
    }

    for (const place of places) if (await this.#hasFinished(place, note.position)) return true;
    return false;
  }

  /** The index has only hashes, so each hit is compared with its entry. */
  async #hasFinished(place: Place, afterPosition: number): Promise<boolean> {
    const { entries, ids } = this.#parts;
    const hash = finishHash(place.group, place.queueId, place.offset);
    for (const position of await positionsWithKey(ids, place.topicId, hash)) {
      if (position <= afterPosition) break;
      if (commandsIn(await entries.at(position)).some((command) => acknowledges(command, place))) return true;
    }
    return false;
  }
}

function acknowledges(command: PlainCommand, { group, topicId, queueId, offset }: Place): boolean {
  if (command.type === 'popAck') {
    return command.receipts.some(
      ([name, id, inQueue, , at]) => name === group && id === topicId && inQueue === queueId && at === offset,
    );
  }
  if (command.type !== 'popAckRanges' && command.type !== 'popNotes') return false;
  if (command.group !== group || command.topicId !== topicId) return false;

  if (command.type === 'popNotes')
    return command.kind === 'result' && command.notes.some(([inQueue, , at]) => inQueue === queueId && at === offset);
  return command.ranges.some(
    ([inQueue, , from, count]) => inQueue === queueId && from <= offset && offset < from + count,
  );
}
