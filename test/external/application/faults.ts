/** What went wrong, by the promise that it breaks. */
export class Faults {
  readonly #texts = new Map<string, string[]>();
  readonly #log: (text: string) => void;

  /** @param log gets each fault at once, because a run may not reach its end */
  constructor(log: (text: string) => void) {
    this.#log = log;
  }

  of(promise: string): readonly string[] {
    return this.#texts.get(promise) ?? [];
  }

  get isEmpty(): boolean {
    return this.#texts.size === 0;
  }

  add(promise: string, text: string): void {
    this.#log(`fault: ${promise}: ${text}`);
    this.#texts.set(promise, [...this.of(promise), text]);
  }

  /** One broken promise does not hide the others. */
  async collect(promise: string, where: string, check: () => unknown): Promise<void> {
    try {
      await check();
    } catch (error) {
      this.add(promise, `${where}: ${(error as Error).stack}`);
    }
  }
}
