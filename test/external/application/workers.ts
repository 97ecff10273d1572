import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { PATIENCE_MS } from '../../application/times.ts';
import type { RealSetup } from './setup.ts';

/** Two worker processes. */
export class Workers implements Disposable {
  readonly #setup: RealSetup;
  readonly #onCrash: (text: string) => void;
  readonly #running = new Set<ChildProcess>();

  constructor(setup: RealSetup, onCrash: (text: string) => void) {
    this.#setup = setup;
    this.#onCrash = onCrash;
  }

  async start(): Promise<void> {
    await Promise.all([this.#start(), this.#start()]);
  }

  /** Starts a process, and then stops the oldest, as a rolling deployment does. */
  async deploy(): Promise<void> {
    const [oldest] = this.#running;
    await this.#start();
    await this.#stop(oldest as ChildProcess);
  }

  /** Resolves when each process has reached the leaders of all broker groups. */
  async untilConnected(): Promise<void> {
    const answers = [...this.#running].map((worker) => {
      worker.send('connected?');
      return once(worker, 'message', { signal: AbortSignal.timeout(PATIENCE_MS) });
    });
    await Promise.all(answers).catch(() => assert.fail('a worker did not reach all leaders again'));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#running].map((worker) => this.#stop(worker)));
  }

  [Symbol.dispose](): void {
    for (const worker of this.#running) worker.kill('SIGKILL');
  }

  async #start(): Promise<void> {
    const args = [this.#setup.directory, this.#setup.endpoint];
    const worker = fork(join(import.meta.dirname, 'worker.ts'), args, { execArgv: [] });
    this.#running.add(worker);
    const ended = once(worker, 'exit').then(([code, signal]) => {
      this.#running.delete(worker);
      if (!worker.killed) this.#onCrash(`worker ${worker.pid} has ended by itself, with ${code ?? signal}`);
    });
    await Promise.race([once(worker, 'message', { signal: AbortSignal.timeout(PATIENCE_MS) }), ended]);
    assert.ok(this.#running.has(worker), 'a worker did not start');
  }

  async #stop(worker: ChildProcess): Promise<void> {
    worker.kill('SIGTERM');
    assert.deepEqual(
      await once(worker, 'exit', { signal: AbortSignal.timeout(PATIENCE_MS) }),
      [0, null],
      'the end of a worker',
    );
  }
}
