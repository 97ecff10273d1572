import type { Clock } from '../../io/clock.ts';
import type { LedgerError } from '../../protocol/errors.ts';
import { noteHash } from '../../protocol/note-hash.ts';
import { MAX_NOTES, type Note, type NoteKind } from '../../protocol/operations/notes.ts';

/** Further notes wait, and then share a request. */
const MAX_REQUESTS = 4;

/** Called once. The error is RECEIPT_EXPIRED, or that of the request. */
type Listener = (error: LedgerError | null) => void;

interface Waiting {
  readonly note: Note;
  readonly listener: Listener;
}

export interface NotePorts {
  /** @returns the positions of the notes whose receipts have expired */
  ask(kind: NoteKind, notes: readonly Note[]): Promise<readonly number[]>;
  expiredError(note: Note): LedgerError;
}

/** Sends the notes of one kind to one broker group. Those of one turn share a request, and so an entry of the log. */
export class NoteSender {
  readonly #clock: Clock;
  readonly #group: string;
  readonly #kind: NoteKind;
  readonly #ports: NotePorts;
  readonly #waiting: Waiting[] = [];
  readonly #requests = new Set<Promise<void>>();
  #isDue = false;

  constructor(clock: Clock, group: string, kind: NoteKind, ports: NotePorts) {
    this.#clock = clock;
    this.#group = group;
    this.#kind = kind;
    this.#ports = ports;
  }

  add(note: Note, listener: Listener): void {
    this.#waiting.push({ note, listener });
    if (this.#isDue) return;
    this.#isDue = true;
    this.#clock.defer(() => {
      this.#isDue = false;
      this.send();
    });
  }

  /** @throws LedgerError as in Listener */
  awaited(note: Note): Promise<void> {
    return new Promise((resolve, reject) => this.add(note, (error) => (error === null ? resolve() : reject(error))));
  }

  /** Sends the notes that need not wait for an earlier request. */
  send(): void {
    while (this.#waiting.length > 0 && this.#requests.size < MAX_REQUESTS) {
      const request = this.#request(this.#next()).then(() => {
        this.#requests.delete(request);
        this.send();
      });
      this.#requests.add(request);
    }
  }

  /** Resolves when all notes have been answered. */
  async settled(): Promise<void> {
    for (this.send(); this.#requests.size > 0; this.send()) await Promise.all(this.#requests);
  }

  /** A worker can have two attempts at one job, and their notes must not share a request. */
  #next(): Waiting[] {
    const hashes = new Set<number>();
    let bytes = 0;
    for (const { note } of this.#waiting) {
      const hash = noteHash(this.#kind, this.#group, note.id);
      bytes += Buffer.byteLength(note.json);
      if (hashes.has(hash) || hashes.size === MAX_NOTES.count || bytes > MAX_NOTES.bytes) break;
      hashes.add(hash);
    }
    return this.#waiting.splice(0, hashes.size);
  }

  async #request(batch: readonly Waiting[]): Promise<void> {
    const notes = batch.map(({ note }) => note);
    const errors = await this.#ports.ask(this.#kind, notes).then(
      (expired) => notes.map((note, at) => (expired.includes(at) ? this.#ports.expiredError(note) : null)),
      (error: LedgerError) => notes.map(() => error),
    );
    for (const [at, { listener }] of batch.entries()) listener(errors[at] ?? null);
  }
}
