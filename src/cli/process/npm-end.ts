import { setTimeout as sleep } from 'node:timers/promises';
import { type Platform, platformOf } from '../../io/node/platform.ts';

const LOOK_MS = 500;
/** Shells that npm starts between itself and the program: `npx ledgermq dev` runs in a shell that outlives npx. */
const SHELL = /^(ba|da|a|z|k)?sh$|^busybox$/;

/**
 * Resolves when the npm (or npx) that started this process has ended for any reason. Never resolves if npm did not
 * start it: such a process may be meant to outlive its parent.
 */
export async function npmEnded(
  env: Readonly<Record<string, string | undefined>>,
  platform: Pick<Platform, 'parentOf'> = platformOf(),
): Promise<void> {
  if (env['npm_lifecycle_event'] === undefined) return new Promise(() => undefined);
  const { ppid } = process;
  const parent = await platform.parentOf(ppid);
  const npm = parent !== null && SHELL.test(parent.name) ? parent.parentPid : ppid;
  while (process.ppid === ppid && isAlive(ppid) && isAlive(npm)) await sleep(LOOK_MS, undefined, { ref: false });
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
