import { assert } from '../../../base/assert.ts';
import { hasFairCapacity } from '../../../base/fair-share.ts';
import { FIRST_RING_SLOTS, widened } from '../../../base/ring.ts';
import type { SendPart } from '../../../protocol/operations/send.ts';
import type { Session } from '../../requests/session.ts';

/** A send request; it is answered when every part has its result. */
export class SendGather {
  readonly session: Session;
  readonly requestId: number;
  readonly #answered: (error: number) => void;
  readonly #parts: readonly SendPart[];
  readonly #explain: (error: number, part: SendPart) => string;
  /** By part; null while none was refused or dropped. */
  #causes: string[] | null = null;
  #error = 0;
  /** Error, base offset and log time of each part. */
  readonly results: Float64Array;
  #missing: number;

  /** @param answered called after the response, with the error of the first part that failed, or 0 */
  constructor(
    session: Session,
    requestId: number,
    parts: readonly SendPart[],
    explain: (error: number, part: SendPart) => string,
    answered: (error: number) => void,
  ) {
    this.#parts = parts;
    this.#explain = explain;
    this.#answered = answered;
    this.session = session;
    this.requestId = requestId;
    this.results = new Float64Array(3 * parts.length);
    this.#missing = parts.length;
  }

  /**
   * @param cause of the error; default: what its code means for this part. For a dropped part: the holders of its keys
   */
  set(part: number, error: number, baseOffset: number, logTimeMs: number, cause?: string): void {
    if (error !== 0 || cause !== undefined) {
      this.#causes ??= [];
      this.#causes[part] = cause ?? this.#explain(error, this.#parts[part] as SendPart);
    }
    this.results[3 * part] = error;
    this.results[3 * part + 1] = baseOffset;
    this.results[3 * part + 2] = logTimeMs;
    if (this.#error === 0) this.#error = error;
    this.#missing--;
    if (this.#missing > 0) return;
    if (this.#causes !== null) this.session.sendAckParts(this.requestId, this.results, this.#causes);
    else if (this.results.length === 3) this.session.sendAck(this.requestId, error, baseOffset, logTimeMs);
    else this.session.sendAckParts(this.requestId, this.results);
    this.#answered(this.#error);
  }
}

/**
 * Send parts whose entries are proposed but not applied yet, oldest first. A ring with a maximum capacity; when it is
 * full, senders get BUSY.
 */
export class PendingSends {
  readonly #capacity: number;
  /** Rings that grow. The slot of a part is its sequence number modulo the ring's size. */
  #index = new Float64Array(FIRST_RING_SLOTS);
  #part = new Uint32Array(FIRST_RING_SLOTS);
  #mode = new Uint8Array(FIRST_RING_SLOTS);
  #gather = new Array<SendGather | null>(FIRST_RING_SLOTS).fill(null);
  /** Sequence number of the oldest part. */
  #head = 0;
  #size = 0;
  readonly #bySession = new Map<Session, number>();

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get size(): number {
    return this.#size;
  }

  /** Whether this client must wait for its earlier parts before it may send another one. */
  isFullFor(session: Session): boolean {
    return !hasFairCapacity(this.#size, this.#bySession.get(session) ?? 0, this.#capacity);
  }

  push(index: number, gather: SendGather, part: number, mode: number): void {
    assert(this.#size < this.#capacity, 'pending sends are bounded');
    if (this.#size === this.#index.length) this.#widen();
    const slots = this.#index.length;
    const at = (this.#head + this.#size) & (slots - 1);
    assert(
      this.#size === 0 || index > (this.#index[(at - 1) & (slots - 1)] as number),
      'entries are proposed in order',
    );
    this.#index[at] = index;
    this.#part[at] = part;
    this.#mode[at] = mode;
    this.#gather[at] = gather;
    this.#size++;
    this.#bySession.set(gather.session, (this.#bySession.get(gather.session) ?? 0) + 1);
  }

  /** Index of the oldest part's entry; Infinity when there is none. */
  firstIndex(): number {
    return this.#size === 0 ? Number.POSITIVE_INFINITY : (this.#index[this.#first] as number);
  }
  firstPart(): number {
    return this.#part[this.#first] as number;
  }
  firstMode(): number {
    return this.#mode[this.#first] as number;
  }

  /** Removes the oldest part. */
  shift(): SendGather {
    const first = this.#first;
    const gather = this.#gather[first];
    assert(gather !== null && gather !== undefined, 'a pending send');
    this.#gather[first] = null;
    this.#head++;
    this.#size--;
    const left = (this.#bySession.get(gather.session) ?? 0) - 1;
    if (left > 0) this.#bySession.set(gather.session, left);
    else this.#bySession.delete(gather.session);
    return gather;
  }

  /** Slot of the oldest part. */
  get #first(): number {
    return this.#head & (this.#index.length - 1);
  }

  #widen(): void {
    this.#index = widened(this.#index, this.#head, this.#size);
    this.#part = widened(this.#part, this.#head, this.#size);
    this.#mode = widened(this.#mode, this.#head, this.#size);
    this.#gather = widened(this.#gather, this.#head, this.#size);
  }
}
