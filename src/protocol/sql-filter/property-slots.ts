import { readU16 } from '../../base/bytes.ts';
import { PROPERTY_HEADER_BYTES } from '../properties.ts';

/** Maximum length of a text that is read as a number. Numbers printed by programs are shorter. */
const MAX_NUMBER_CHARACTERS = 64;
const DECIMAL = /^[+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?$/;
/** With at most this many digits, adding them up as doubles is exact. */
const EXACT_DIGITS = 15;
/** Up to this size a loop is faster than a view and a call. */
const LOOP_BYTES = 64;
const MINUS = 0x2d;
const ZERO = 0x30;

/**
 * The properties of one message that an expression uses, as ranges of the message's bytes. One pass over the names
 * finds them, and a value is decoded only if a comparison needs it. Each expression has one object, which is reused for
 * every message.
 */
export class PropertySlots {
  readonly #names: readonly Buffer[];
  readonly #from: Int32Array;
  readonly #to: Int32Array;
  #bytes: Buffer = Buffer.alloc(0);

  /** @param names ASCII, each once */
  constructor(names: readonly string[]) {
    this.#names = names.map((name) => Buffer.from(name));
    this.#from = new Int32Array(names.length);
    this.#to = new Int32Array(names.length);
  }

  /** Sets the bytes to which the ranges of load() refer: a batch, or memory that contains it. */
  bind(bytes: Uint8Array): void {
    this.#bytes = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  /** Drops the reference to the bytes from bind(), because an expression lives longer than a batch. */
  release(): void {
    this.#bytes = NOTHING;
  }

  /**
   * Finds the properties of one message. If a name occurs twice, the first one counts. Malformed bytes end the list;
   * properties before them are found.
   */
  load(from: number, to: number): void {
    const bytes = this.#bytes;
    this.#from.fill(-1);
    let missing = this.#names.length;
    for (let at = from; missing > 0 && at + PROPERTY_HEADER_BYTES <= to;) {
      const nameAt = at + PROPERTY_HEADER_BYTES;
      const nameBytes = bytes[at] as number;
      const next = nameAt + nameBytes + readU16(bytes, at + 1);
      if (next > to) return;
      for (let slot = 0; slot < this.#names.length; slot++) {
        const name = this.#names[slot] as Buffer;
        if (name.length !== nameBytes || this.#from[slot] !== -1 || !isSame(bytes, nameAt, name)) continue;
        this.#from[slot] = nameAt + nameBytes;
        this.#to[slot] = next;
        missing--;
        break;
      }
      at = next;
    }
  }

  has(slot: number): boolean {
    return this.#from[slot] !== -1;
  }

  /** Whether the value is `text`, in UTF-8. Call it only if has() is true. */
  equals(slot: number, text: Buffer): boolean {
    const from = this.#from[slot] as number;
    return (this.#to[slot] as number) - from === text.length && isSame(this.#bytes, from, text);
  }

  equalsAny(slot: number, texts: readonly Buffer[]): boolean {
    for (let i = 0; i < texts.length; i++) if (this.equals(slot, texts[i] as Buffer)) return true;
    return false;
  }

  startsWith(slot: number, text: Buffer): boolean {
    const from = this.#from[slot] as number;
    return (this.#to[slot] as number) - from >= text.length && isSame(this.#bytes, from, text);
  }

  endsWith(slot: number, text: Buffer): boolean {
    const at = (this.#to[slot] as number) - text.length;
    return at >= (this.#from[slot] as number) && isSame(this.#bytes, at, text);
  }

  contains(slot: number, text: Buffer): boolean {
    const from = this.#from[slot] as number;
    const to = this.#to[slot] as number;
    if (to - from > LOOP_BYTES) return this.#bytes.subarray(from, to).includes(text);
    for (let at = from; at + text.length <= to; at++) if (isSame(this.#bytes, at, text)) return true;
    return false;
  }

  equalSlots(a: number, b: number): boolean {
    const from = this.#from[a] as number;
    const other = this.#from[b] as number;
    const length = (this.#to[a] as number) - from;
    if ((this.#to[b] as number) - other !== length) return false;
    for (let i = 0; i < length; i++) if (this.#bytes[from + i] !== this.#bytes[other + i]) return false;
    return true;
  }

  /** Whether the value is `true`, in upper or lower case. */
  isTrue(slot: number): boolean {
    const from = this.#from[slot] as number;
    if ((this.#to[slot] as number) - from !== TRUE.length) return false;
    // 0x20 is the bit in which upper and lower case of a letter differ.
    for (let i = 0; i < TRUE.length; i++) if (((this.#bytes[from + i] as number) | 0x20) !== TRUE[i]) return false;
    return true;
  }

  /** The value as a number; NaN when it is missing or not a decimal number. */
  number(slot: number): number {
    const from = this.#from[slot] as number;
    if (from === -1) return Number.NaN;
    const bytes = this.#bytes;
    const to = this.#to[slot] as number;
    let at = bytes[from] === MINUS ? from + 1 : from;
    const digits = to - at;
    if (digits < 1 || digits > EXACT_DIGITS) return slowNumber(bytes, from, to);
    let value = 0;
    for (; at < to; at++) {
      const digit = (bytes[at] as number) - ZERO;
      if (digit < 0 || digit > 9) return slowNumber(bytes, from, to);
      value = value * 10 + digit;
    }
    return bytes[from] === MINUS ? -value : value;
  }
}

const TRUE = Buffer.from('true');
const NOTHING = Buffer.alloc(0);

function isSame(bytes: Uint8Array, at: number, text: Uint8Array): boolean {
  for (let i = 0; i < text.length; i++) if (bytes[at + i] !== text[i]) return false;
  return true;
}

function slowNumber(bytes: Buffer, from: number, to: number): number {
  return to - from > MAX_NUMBER_CHARACTERS ? Number.NaN : numberOf(bytes.toString('latin1', from, to));
}

/**
 * Parses a decimal number with optional sign, point and exponent, and nothing around it. Returns NaN for any other
 * text.
 */
export function numberOf(text: string): number {
  return DECIMAL.test(text) ? Number(text) : Number.NaN;
}
