import { assert } from '../../../base/assert.ts';
import { hasFairCapacity } from '../../../base/fair-share.ts';
import { Fifo } from '../../../base/fifo.ts';
import type { SendPart } from '../../../protocol/operations/send.ts';
import type { Session } from '../../requests/session.ts';

/** How the produce service explains the errors of a send, and measures its latency. */
export interface SendReports {
  /** What the code of an error means for a part. */
  explain(error: number, part: SendPart): string;
  /** Called after the response, with the error of the first part that failed, or 0. */
  answered(arrivedMs: number, error: number): void;
}

/**
 * Gathers the results of the parts of one send request, and answers when every part has one. A *part* is a batch for
 * one queue.
 */
export class SendGather {
  readonly session: Session;
  readonly #requestId: number;
  readonly #parts: readonly SendPart[];
  readonly #arrivedMs: number;
  readonly #reports: SendReports;
  /** Error, base offset and log time of each part; null until the first is stored. */
  #results: Float64Array | null = null;
  /** By part, the text that goes with its result; null while no part was refused or dropped. */
  #causes: string[] | null = null;
  /** The error of the first part that failed, or 0. */
  #error = 0;
  /** The number of parts without a result. */
  #missing: number;

  constructor(
    session: Session,
    requestId: number,
    parts: readonly SendPart[],
    arrivedMs: number,
    reports: SendReports,
  ) {
    this.session = session;
    this.#requestId = requestId;
    this.#parts = parts;
    this.#arrivedMs = arrivedMs;
    this.#reports = reports;
    this.#missing = parts.length;
  }

  /**
   * Sets the result of a part.
   * @param cause of the error; default: what its code means for this part. For a dropped part: the holders of its keys
   */
  set(part: number, error: number, baseOffset: number, logTimeMs: number, cause?: string): void {
    if (error !== 0 || cause !== undefined) {
      this.#causes ??= [];
      this.#causes[part] = cause ?? this.#reports.explain(error, this.#parts[part] as SendPart);
    }
    if (this.#error === 0) this.#error = error;

    if (this.#parts.length === 1 && this.#causes === null) {
      this.session.sendAck(this.#requestId, error, baseOffset, logTimeMs);
    } else {
      this.#results ??= new Float64Array(3 * this.#parts.length);
      this.#results[3 * part] = error;
      this.#results[3 * part + 1] = baseOffset;
      this.#results[3 * part + 2] = logTimeMs;
      this.#missing--;
      if (this.#missing > 0) return;
      this.session.sendAckParts(this.#requestId, this.#results, this.#causes ?? undefined);
    }
    this.#reports.answered(this.#arrivedMs, this.#error);
  }
}

/** A part of a send, and the entry that has its batch. */
export interface PendingPart {
  /** Index of the entry in the log. */
  readonly index: number;
  readonly gather: SendGather;
  /** Index of the part in its request. */
  readonly part: number;
  /** Its replication mode. */
  readonly mode: number;
}

/** Send parts whose entries are proposed but not applied yet, oldest first. At their limit, senders get BUSY. */
export class PendingSends {
  readonly #capacity: number;
  readonly #parts = new Fifo<PendingPart>();
  /**
   * The number of parts of each client, so that one client cannot use up the limit. They are counted only from when
   * capacity gets scarce until half of it is free again.
   */
  #bySession: Map<Session, number> | null = null;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#parts.size;
  }

  /** The oldest part. */
  get first(): PendingPart | undefined {
    return this.#parts.first;
  }

  /** Whether this client must wait for its earlier parts before it may send another one. */
  isFullFor(session: Session): boolean {
    const { size } = this;
    const hasRoomForAny = hasFairCapacity(size, size, this.#capacity);
    if (hasRoomForAny) return false;

    if (this.#bySession === null) {
      this.#bySession = new Map();
      for (const pending of this.#parts) this.#count(pending, 1);
    }
    return !hasFairCapacity(size, this.#bySession.get(session) ?? 0, this.#capacity);
  }

  push(pending: PendingPart): void {
    assert(this.size < this.#capacity, 'pending sends are bounded');
    assert(pending.index > (this.#parts.last?.index ?? 0), 'entries are proposed in order');
    this.#parts.push(pending);
    this.#count(pending, 1);
  }

  /** Removes the oldest part. */
  shift(): PendingPart {
    const pending = this.#parts.shift();
    assert(pending !== undefined, 'a pending send');
    if (2 * this.size < this.#capacity) this.#bySession = null;
    this.#count(pending, -1);
    return pending;
  }

  #count({ gather: { session } }: PendingPart, change: number): void {
    if (this.#bySession === null) return;

    const count = (this.#bySession.get(session) ?? 0) + change;
    if (count > 0) this.#bySession.set(session, count);
    else this.#bySession.delete(session);
  }
}
