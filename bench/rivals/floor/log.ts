import { constants, openSync, write, writeFileSync } from 'node:fs';
import { numberOf } from './frame.ts';

/** TypeScript declares it only in the DOM library. */
declare const WebAssembly: { readonly Memory: new (pages: { initial: number }) => { readonly buffer: ArrayBuffer } };

const BLOCK_BYTES = 4_096;
const PAGE_BYTES = 65_536;
const RING_BYTES = 16 << 20;

/** A ring of written blocks, with one synced write at a time. The groups that arrive meanwhile are the next write. */
export class Log {
  /** O_DIRECT needs aligned memory, which JavaScript gets only from WebAssembly. */
  readonly #memory = Buffer.from(new WebAssembly.Memory({ initial: RING_BYTES / PAGE_BYTES }).buffer);
  readonly #file: number;
  readonly #onDurable: (group: number) => void;
  /** The bytes that wait for a write. They have the same place in memory and in the file. */
  #start = 0;
  #end = 0;
  #newestGroup = 0;
  #isWriting = false;

  constructor(path: string, onDurable: (group: number) => void) {
    writeFileSync(path, this.#memory, { flush: true });
    this.#file = openSync(path, constants.O_RDWR | constants.O_DIRECT | constants.O_DSYNC);
    this.#onDurable = onDurable;
  }

  append(group: Buffer): void {
    this.#memory.set(group, this.#end);
    this.#end += group.length;
    this.#newestGroup = numberOf(group);
    this.#write();
  }

  #write(): void {
    if (this.#isWriting || this.#start === this.#end) return;
    const group = this.#newestGroup;
    const start = this.#start;
    const end = Math.ceil(this.#end / BLOCK_BYTES) * BLOCK_BYTES;
    // The second half of the ring is room for a write that begins late in the first.
    this.#start = end > RING_BYTES / 2 ? 0 : end;
    this.#end = this.#start;

    this.#isWriting = true;
    write(this.#file, this.#memory, start, end - start, start, (error, writtenBytes) => {
      if (error !== null || writtenBytes < end - start) throw error ?? new Error('a write was incomplete');
      this.#isWriting = false;
      this.#write();
      this.#onDurable(group);
    });
  }
}
