/** Parts of a file that have no space on the disk. They read as zeros, and a write into them needs free space. */
export class Holes {
  #ranges: readonly { readonly from: number; readonly to: number }[] = [];

  get sizeBytes(): number {
    return this.within(0, Number.POSITIVE_INFINITY);
  }

  /** Bytes of the range that have no space. */
  within(from: number, to: number): number {
    return this.#ranges.reduce(
      (sum, range) => sum + Math.max(0, Math.min(range.to, to) - Math.max(range.from, from)),
      0,
    );
  }

  /** The file changed its size without a write. */
  resize(before: number, now: number): void {
    if (now > before) this.#ranges = [...this.#ranges, { from: before, to: now }];
    else this.fill(now, Number.POSITIVE_INFINITY);
  }

  /** The range was written, or no longer belongs to the file. */
  fill(from: number, to: number): void {
    if (this.within(from, to) === 0) return;
    this.#ranges = this.#ranges
      .flatMap((range) => [
        { from: range.from, to: Math.min(range.to, Math.max(range.from, from)) },
        { from: Math.max(range.from, Math.min(range.to, to)), to: range.to },
      ])
      .filter((range) => range.from < range.to);
  }
}
