import { newPage, PAGE_BYTES } from './page-pool.ts';

const ZERO_PAGE = new Uint8Array(PAGE_BYTES);

/**
 * One of the two images of a file. Pages of zeros take no memory, so files filled ahead cost nothing. The twins share
 * each page until only one of them changes it, so a durable write is copied once and a power loss copies nothing.
 */
export class SparseBytes {
  #pages: (Uint8Array | undefined)[] = [];
  #sizeBytes = 0;
  #twin: SparseBytes = this;

  private constructor() {}

  static twins(): readonly [SparseBytes, SparseBytes] {
    const [one, other] = [new SparseBytes(), new SparseBytes()];
    one.#twin = other;
    other.#twin = one;
    return [one, other];
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  write(bytes: Uint8Array, position: number): void {
    this.#write(bytes, position, false);
  }

  /** Writes to this image and to its twin. */
  writeBoth(bytes: Uint8Array, position: number): void {
    this.#write(bytes, position, true);
    this.#twin.#sizeBytes = Math.max(this.#twin.#sizeBytes, position + bytes.length);
  }

  #write(bytes: Uint8Array, position: number, isForBoth: boolean): void {
    const twin = this.#twin;
    let done = 0;
    while (done < bytes.length) {
      const at = position + done;
      const inPage = at % PAGE_BYTES;
      const length = Math.min(PAGE_BYTES - inPage, bytes.length - done);
      const part = length === bytes.length ? bytes : bytes.subarray(done, done + length);
      const index = Math.floor(at / PAGE_BYTES);
      if (isForBoth && this.#pages[index] === twin.#pages[index]) {
        this.#writePage(index, inPage, part);
        twin.#setPage(index, this.#pages[index]);
      } else {
        this.#unshare(index);
        this.#writePage(index, inPage, part);
        if (isForBoth) twin.#writePage(index, inPage, part);
      }
      done += length;
    }
    this.#sizeBytes = Math.max(this.#sizeBytes, position + bytes.length);
  }

  /** @returns bytes read: fewer than asked at the end of the file */
  read(into: Uint8Array, position: number): number {
    const total = Math.max(0, Math.min(into.length, this.#sizeBytes - position));
    let done = 0;
    while (done < total) {
      const at = position + done;
      const inPage = at % PAGE_BYTES;
      const length = Math.min(PAGE_BYTES - inPage, total - done);
      const page = this.#pages[Math.floor(at / PAGE_BYTES)];
      if (page === undefined) into.fill(0, done, done + length);
      else into.set(page.subarray(inPage, inPage + length), done);
      done += length;
    }
    return total;
  }

  truncate(sizeBytes: number): void {
    if (sizeBytes < this.#sizeBytes) {
      const keep = Math.ceil(sizeBytes / PAGE_BYTES);
      this.#pages.length = Math.min(this.#pages.length, keep);
      const inPage = sizeBytes % PAGE_BYTES;
      if (inPage !== 0) {
        this.#unshare(keep - 1);
        this.#pages[keep - 1]?.fill(0, inPage);
      }
    }
    this.#sizeBytes = sizeBytes;
  }

  /** Takes the contents of its twin. */
  revert(): void {
    this.#pages = this.#twin.#pages.slice();
    this.#sizeBytes = this.#twin.#sizeBytes;
  }

  toBytes(): Uint8Array {
    const bytes = new Uint8Array(this.#sizeBytes);
    this.read(bytes, 0);
    return bytes;
  }

  #writePage(index: number, at: number, part: Uint8Array): void {
    const page = this.#pages[index];
    if (page !== undefined) {
      page.set(part, at);
      return;
    }
    if (Buffer.compare(part, ZERO_PAGE.subarray(0, part.length)) === 0) return;
    this.#setPage(index, newPage(part, at));
  }

  #unshare(index: number): void {
    const page = this.#pages[index];
    if (page !== undefined && page === this.#twin.#pages[index]) this.#pages[index] = newPage(page, 0);
  }

  #setPage(index: number, page: Uint8Array | undefined): void {
    if (page === undefined) return;
    while (this.#pages.length <= index) this.#pages.push(undefined);
    this.#pages[index] = page;
  }
}
