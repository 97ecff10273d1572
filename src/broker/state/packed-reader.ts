import { assert } from '../../base/assert.ts';
import { plainPackr } from './commands.ts';
import { listHead } from './packed-list.ts';

/** Rows are decoded together until they have this many bytes: a call of the decoder costs more than a small row. */
const SLICE_BYTES = 4_096;

/**
 * Reads one MessagePack value part by part. Decoded as a whole, a snapshot can take several times the memory of the
 * state. The counterpart of PackedWriter.
 */
export class PackedReader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** Enters a list. Its items are the next values. @returns its length */
  list(): number {
    const type = this.#unsigned(1);
    if (type >> 4 === 0x9) return type & 0x0f;
    assert(type === 0xdc || type === 0xdd, 'the saved state lacks a list');
    return this.#unsigned(type === 0xdc ? 2 : 4);
  }

  /** Enters a list whose length is fixed. */
  tuple(length: number): void {
    const found = this.list();
    assert(found === length, `the saved state has a list of ${found} values where ${length} belong`);
  }

  /** Decodes the next value. Bytes within it are views of the reader's bytes. */
  value<T>(): T {
    return plainPackr.unpack(this.packed()) as T;
  }

  /** @returns the next value without decoding it */
  packed(): Uint8Array {
    const from = this.#at;
    this.#skip();
    return this.#bytes.subarray(from, this.#at);
  }

  /**
   * Passes on the items of a list, a few at a time. An empty list is passed on, too.
   * @param count number of items left in a list that is entered already
   */
  rows<T>(take: (rows: T[]) => void, count = this.list()): void {
    let left = count;
    do {
      const from = this.#at;
      let length = 0;
      for (; length < left && this.#at - from < SLICE_BYTES; length++) this.#skip();
      left -= length;
      take(this.#listSince(from, length) as T[]);
    } while (left > 0);
  }

  #listSince(from: number, length: number): unknown {
    const head = listHead(length);
    const list = Buffer.allocUnsafe(head.length + this.#at - from);
    list.set(head);
    list.set(this.#bytes.subarray(from, this.#at), head.length);
    return plainPackr.unpack(list);
  }

  #skip(): void {
    for (let left = 1; left > 0; left--) {
      const type = this.#unsigned(1);
      if (type < 0x80 || type >= 0xe0) continue;
      if (type < 0x90) left += 2 * (type & 0x0f);
      else if (type < 0xa0) left += type & 0x0f;
      else if (type < 0xc0) this.#pass(type & 0x1f);
      else if (type >= 0xdc) left += (type >= 0xde ? 2 : 1) * this.#unsigned(type % 2 === 0 ? 2 : 4);
      else this.#pass(this.#payloadBytes(type));
    }
  }

  /** Size of a value after its type and length. @param type from 0xc0 to 0xdb */
  #payloadBytes(type: number): number {
    // Nil and booleans.
    if (type <= 0xc3) return 0;
    // Binaries and extensions, with a length of 1, 2 or 4 bytes.
    if (type <= 0xc6) return this.#unsigned(1 << (type - 0xc4));
    if (type <= 0xc9) return 1 + this.#unsigned(1 << (type - 0xc7));
    // Floats, then unsigned and signed integers.
    if (type <= 0xcb) return 4 << (type - 0xca);
    if (type <= 0xd3) return 1 << (type & 3);
    // Extensions of a fixed size, then strings.
    return type <= 0xd8 ? 1 + (1 << (type - 0xd4)) : this.#unsigned(1 << (type - 0xd9));
  }

  /** MessagePack is big-endian. */
  #unsigned(sizeBytes: number): number {
    this.#pass(sizeBytes);
    let value = 0;
    for (let at = this.#at - sizeBytes; at < this.#at; at++) value = 256 * value + (this.#bytes[at] as number);
    return value;
  }

  #pass(sizeBytes: number): void {
    this.#at += sizeBytes;
    assert(this.#at <= this.#bytes.length, 'the saved state ends within a value');
  }
}
