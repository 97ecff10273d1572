/** Loads an HTTP route with wrk. Node's own client would take much of the processor time that the brokers need. */
import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

interface Summary {
  readonly requests: number;
  readonly seconds: number;
  readonly errors: number;
}

export function needWrk(): void {
  if (spawnSync('wrk', ['--version']).error !== undefined)
    throw new Error('HTTP is measured with wrk; on Debian: apt-get install wrk');
}

/** Each connection stays open, and waits for each answer. @throws if a request has failed */
export async function postFor(url: string, body: string, connections: number, seconds: number): Promise<Summary> {
  const load = ['--threads=1', `--connections=${connections}`, `--duration=${seconds}s`, '--timeout=30s'];
  const { stdout } = await promisify(execFile)('wrk', [
    ...load,
    `--script=${join(import.meta.dirname, 'wrk.lua')}`,
    url,
    '--',
    body,
  ]);

  const summary = JSON.parse(stdout.slice(stdout.lastIndexOf('{'))) as Summary;
  if (summary.errors > 0) throw new Error(`${summary.errors} requests to ${url} have failed:\n${stdout}`);
  return summary;
}
