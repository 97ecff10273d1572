import { assert } from '../base/assert.ts';
import type { Random } from '../io/random.ts';
import { LedgerError } from './errors.ts';

/**
 * A message id: 32 upper-case hex digits. The high half identifies the client instance (64 random bits), the low half
 * is a counter below 2^53. So a batch stores one id for all its messages, and a new id needs no random bytes.
 */
export const MESSAGE_ID_HIGH_BYTES = 8;

export interface MessageId {
  /** 8 bytes. */
  readonly high: Uint8Array;
  /** Below 2^53. */
  readonly low: number;
}

const BYTE_TEXTS = Array.from({ length: 256 }, (_, value) => value.toString(16).toUpperCase().padStart(2, '0'));

export function messageIdHighText(high: Uint8Array): string {
  let text = '';
  for (let i = 0; i < MESSAGE_ID_HIGH_BYTES; i++) text += BYTE_TEXTS[high[i] as number];
  return text;
}

/** @param highText from messageIdHighText(), computed once per batch */
export function joinMessageId(highText: string, low: number): string {
  return highText + low.toString(16).toUpperCase().padStart(16, '0');
}

/** Texts for all values of an id's last digits: consecutive ids usually differ only there. */
const LAST_DIGITS = 3;
const LAST_VALUES = 16 ** LAST_DIGITS;
const LAST_TEXTS = Array.from({ length: LAST_VALUES }, (_, value) =>
  value.toString(16).toUpperCase().padStart(LAST_DIGITS, '0'),
);

/** Formats consecutive ids cheaply: each text is a cached front part and the text of the last digits. */
export class MessageIdTexts {
  readonly #highText: string;
  #start = -1;
  #front = '';

  constructor(highText: string) {
    this.#highText = highText;
  }

  at(low: number): string {
    const last = low % LAST_VALUES;
    if (low - last !== this.#start) {
      this.#start = low - last;
      this.#front = joinMessageId(this.#highText, this.#start).slice(0, -LAST_DIGITS);
    }
    return this.#front + (LAST_TEXTS[last] as string);
  }
}

const DIGITS = Buffer.from('0123456789ABCDEF', 'latin1');
const idText = Buffer.alloc(4 * MESSAGE_ID_HIGH_BYTES);

/**
 * Builds the text as one flat string: a broker keeps one for each half message, and a joined string would keep all its
 * parts.
 */
export function formatMessageId({ high, low }: MessageId): string {
  for (let i = 0; i < MESSAGE_ID_HIGH_BYTES; i++) layDigits(high[i] as number, 2 * i, 2);
  layDigits(Math.floor(low / 2 ** 32), 16, 8);
  layDigits(low >>> 0, 24, 8);
  return idText.toString('latin1');
}

function layDigits(value: number, at: number, digits: number): void {
  for (let i = 0; i < digits; i++) idText[at + i] = DIGITS[(value >>> (4 * (digits - 1 - i))) & 0xf] as number;
}

/** Lower-case digits are accepted. @throws LedgerError BAD_REQUEST */
export function parseMessageId(text: string): MessageId {
  if (!/^[0-9A-Fa-f]{32}$/.test(text))
    throw new LedgerError(
      'BAD_REQUEST',
      `${JSON.stringify(text.slice(0, 64))} is not a message id; it has 32 hexadecimal digits`,
    );
  const low = Number.parseInt(text.slice(16), 16);
  if (!Number.isSafeInteger(low))
    throw new LedgerError('BAD_REQUEST', `${text} is not a message id: its lower half must be below 2^53`);
  const high = new Uint8Array(MESSAGE_ID_HIGH_BYTES);
  for (let i = 0; i < MESSAGE_ID_HIGH_BYTES; i++) high[i] = Number.parseInt(text.slice(2 * i, 2 * i + 2), 16);
  return { high, low };
}

/** Generates the message ids of one client instance. */
export class MessageIdGenerator {
  readonly high: Uint8Array = new Uint8Array(MESSAGE_ID_HIGH_BYTES);
  #next = 0;

  constructor(random: Random) {
    random.fill(this.high);
  }

  /** Reserves `count` consecutive ids. @returns the low half of the first */
  take(count: number): number {
    const first = this.#next;
    this.#next += count;
    assert(count >= 1 && this.#next <= Number.MAX_SAFE_INTEGER, 'message ids of this instance are used up');
    return first;
  }
}
