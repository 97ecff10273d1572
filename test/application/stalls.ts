/** A service is slow for some keys, so ordered handlers get a backlog while the keys move. */
import { sleep } from '../../src/io/waits.ts';
import type { Setup } from './setup.ts';

export const stallOf = (key: string | undefined): string => `stall.${key}`;

export async function whileStalled({ clock, flags }: Setup, key: string | undefined): Promise<void> {
  while (flags.has(stallOf(key))) await sleep(clock, 200);
}
