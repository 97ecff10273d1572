import { spawn } from 'node:child_process';
import { constants } from 'node:os';

/**
 * V8 flags for a client under heavy load (docs/guide/producing.md). Each read of a socket allocates memory outside of
 * the heap. With a small heap, V8 answers this growth with full garbage collections, ten a second. These flags avoid
 * them: at half of the peak load, the end-to-end p99 is 8 ms instead of 18, and the throughput of batches is 8 %
 * higher.
 */
const HEAVY_CLIENT_FLAGS = ['--initial-old-space-size=256', '--max-semi-space-size=32'];
const FORWARDED = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** Whether this process was started with memory flags, by the user or by runAsHeavyClient(). */
export function hasMemorySettings(): boolean {
  return process.execArgv.some((flag) => /^--(initial-old-space|max-semi-space|min-semi-space)-size/.test(flag));
}

/**
 * Runs the same command in a child process with these flags, because V8 reads them only at its start.
 * @returns its exit code
 */
export function runAsHeavyClient(): Promise<number> {
  const child = spawn(process.execPath, [...process.execArgv, ...HEAVY_CLIENT_FLAGS, ...process.argv.slice(1)], {
    stdio: 'inherit',
  });
  for (const signal of FORWARDED) process.on(signal, () => child.kill(signal));
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    child.on('exit', (code, signal) => resolve(code ?? 128 + constants.signals[signal ?? 'SIGKILL']));
  });
}
