import { isOutOfSpace } from '../../io/disk.ts';

/** Runs work on derived files one after the other. After a failure in runPoisoning() no further change is made. */
export class FileWork {
  #last: Promise<void> = Promise.resolve();
  #failure: Error | null = null;

  /** Runs `work` after all earlier work. A failure rejects only this call. */
  run(work: () => Promise<void>): Promise<void> {
    const done = this.#last.then(work);
    this.#last = done.catch(() => undefined);
    return done;
  }

  /**
   * Like run(), for work that changes files. After a failed write or removal the files' content is unknown, so every
   * later call rejects with the same error (the owner ends the process). A full disk does not count: the write can be
   * retried.
   */
  runPoisoning(work: () => Promise<void>): Promise<void> {
    return this.run(async () => {
      if (this.#failure !== null) throw this.#failure;

      try {
        await work();
      } catch (error) {
        if (!isOutOfSpace(error)) this.#failure = error as Error;
        throw error;
      }
    });
  }
}
