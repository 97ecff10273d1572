/** Splits the processor time of this thread into pieces. */
export class Stopwatch {
  readonly piecesMs: number[] = [];
  /** Begin and end of each piece, by performance.now(). */
  readonly spans: [number, number][] = [];
  /** Number of first pieces for which the next entry waits. */
  waitedFor = 0;
  #since = process.threadCpuUsage();
  #sinceAt = performance.now();

  begin(): void {
    this.#since = process.threadCpuUsage();
    this.#sinceAt = performance.now();
  }

  end(): void {
    const { user, system } = process.threadCpuUsage(this.#since);
    this.piecesMs.push((user + system) / 1000);
    this.spans.push([this.#sinceAt, performance.now()]);
    this.begin();
  }
}

/** The work to measure. It calls `watch.end()` wherever it gives the event loop a turn. */
export type Work = (watch: Stopwatch, run: number) => unknown;

export const sum = (numbers: number[]): number => numbers.reduce((total, number) => total + number, 0);
