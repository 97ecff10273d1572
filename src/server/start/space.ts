import { isOutOfSpace } from '../../io/disk.ts';
import { sleep } from '../../io/waits.ts';
import type { Host } from './parts.ts';

const RETRY_MS = 1_000;

/** Repeats a step of the start while the disk is full and `isWanted` holds, so that a full disk only delays the start. */
export async function withSpace<T>(host: Host, isWanted: () => boolean, step: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await step();
    } catch (error) {
      if (!isOutOfSpace(error) || !isWanted()) throw error;
      host.event('start waits for space', { error: String(error) });
      await sleep(host.io.clock, RETRY_MS);
    }
  }
}
