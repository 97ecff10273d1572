import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A Redis server of this test's own, behind a socket file in a temporary directory: no port is taken. */
export class RedisServer {
  readonly path: string;
  readonly #dir: string;
  readonly #args: readonly string[];
  #process: ChildProcess;

  private constructor(dir: string, args: readonly string[], process: ChildProcess) {
    this.#dir = dir;
    this.#args = args;
    this.path = join(dir, 'redis.sock');
    this.#process = process;
  }

  /** @param more settings; a later one wins over an earlier one */
  static async start(more: readonly string[] = []): Promise<RedisServer> {
    const dir = mkdtempSync(join(tmpdir(), 'ledgermq-redis-'));
    const args = [
      '--port',
      '0',
      '--unixsocket',
      join(dir, 'redis.sock'),
      '--dir',
      dir,
      '--save',
      '',
      '--appendonly',
      'no',
      ...more,
    ];
    return new RedisServer(dir, args, await launch(args));
  }

  /** Ends it as an update of its package does, and starts it again on the same files. */
  async restart(): Promise<void> {
    this.#process.kill('SIGTERM');
    await once(this.#process, 'exit');
    this.#process = await launch(this.#args);
  }

  async stop(): Promise<void> {
    if (this.#process.exitCode === null) {
      this.#process.kill('SIGTERM');
      await once(this.#process, 'exit');
    }
    rmSync(this.#dir, { recursive: true, force: true });
  }
}

async function launch(args: readonly string[]): Promise<ChildProcess> {
  const child = spawn('redis-server', args, { stdio: ['ignore', 'pipe', 'inherit'] });
  await said(child, child.stdout, 'eady to accept connections');
  return child;
}

/** Waits for a line of a server's log. @throws Error with what it said instead, when it ends */
export async function said(child: ChildProcess, log: NodeJS.ReadableStream | null, text: string): Promise<void> {
  let all = '';
  const found = new Promise<void>((resolve) => {
    log?.on('data', (chunk: Buffer) => {
      all += chunk.toString();
      if (all.includes(text)) resolve();
    });
  });
  const ended = Promise.race([
    once(child, 'exit'),
    once(child, 'error').then(([error]) => Promise.reject(error as Error)),
  ]);
  await Promise.race([found, ended.then(() => Promise.reject(new Error(`${child.spawnfile} ended: ${all}`)))]);
}
