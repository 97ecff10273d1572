import type { Clock, Timer } from '../../io/clock.ts';

/** A job writes at most five notes a second, however often its handler reports. */
const INTERVAL_MS = 200;
const DONE = Promise.resolve();

/** Paces the progress of one attempt. One note is in flight at a time, and a newer value replaces one that waits. */
export class Progress {
  readonly #clock: Clock;
  readonly #write: (json: string) => Promise<void>;
  /** The last value that was set. */
  #newest: string | undefined;
  #isUnsent = false;
  #isWriting = false;
  #hasEnded = false;
  /** Monotonic ms. */
  #nextMs = 0;
  #timer: Timer | null = null;
  /** The error of a write, until a call has rejected with it. */
  #failure: unknown = null;

  /** @param write stores a value behind the earlier ones */
  constructor(clock: Clock, write: (json: string) => Promise<void>) {
    this.#clock = clock;
    this.#write = write;
  }

  get newest(): string | undefined {
    return this.#newest;
  }

  /**
   * Resolves when the value is stored, or at once if it has to wait. Otherwise a loop that awaits each call would make
   * five steps a second. So the failure of a value that has waited rejects the next call.
   */
  set(json: string): Promise<void> {
    this.#newest = json;
    this.#isUnsent = true;
    const stored = this.#sendIfDue().then(() => {
      const failure = this.#failure;
      this.#failure = null;
      if (failure !== null) throw failure;
    });
    // Many handlers do not await their progress, and the writer has reported the error.
    stored.catch(() => undefined);
    return stored;
  }

  /** Sends a value that waits. Later ones would be refused, since the attempt has ended. */
  end(): void {
    if (this.#isUnsent && !this.#hasEnded) void this.#send();
    this.#hasEnded = true;
  }

  #sendIfDue(): Promise<void> {
    if (!this.#isUnsent || this.#isWriting || this.#hasEnded || this.#timer !== null) return DONE;
    const waitMs = this.#nextMs - this.#clock.monotonicMs();
    if (waitMs <= 0) return this.#send();
    this.#timer = this.#clock.setTimer(waitMs, () => void this.#send());
    return DONE;
  }

  async #send(): Promise<void> {
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
    this.#timer = null;
    this.#isUnsent = false;
    this.#isWriting = true;
    this.#nextMs = this.#clock.monotonicMs() + INTERVAL_MS;
    await this.#write(this.#newest as string).catch((error: unknown) => {
      this.#failure = error;
    });
    this.#isWriting = false;
    void this.#sendIfDue();
  }
}
