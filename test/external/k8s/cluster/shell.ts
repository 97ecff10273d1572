import { spawn } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';

/** Limit of one command or condition. Most take under a minute on a quiet machine. */
export const PATIENCE_MS = 420_000;
const POLL_MS = 1000;

export type Variables = Readonly<Record<string, string>>;

/** A script that ended with an error. */
export class ShellError extends Error {
  readonly output: string;

  constructor(reason: string, script: string, output: string) {
    super(`${reason}: ${output.trim().split('\n').slice(-5).join('\n')}\nin:\n${script}`);
    this.output = output;
  }
}

/** A running bash script. Disposing of it ends all its processes. */
export class Shell implements Disposable {
  /** Resolves to the standard output. Rejects with a ShellError if a command fails or the time is up. */
  readonly done: Promise<string>;
  readonly #pid: number | undefined;
  #stdout = '';
  #output = '';
  #hasEnded = false;

  /**
   * The script sees the cluster that was named for the tests, and never the one of the contributor's KUBECONFIG or
   * ~/.kube/config.
   */
  constructor(script: string, cwd: string, variables: Variables = {}) {
    const { PATH, HOME, KUBECACHEDIR, LEDGERMQ_TEST_KUBECONFIG: KUBECONFIG } = process.env;
    if (!KUBECONFIG?.startsWith('/'))
      throw new Error(
        'run `test/external/k8s/cluster.sh test`, or set LEDGERMQ_TEST_KUBECONFIG to an absolute path: see test/external/k8s/README.md',
      );
    const env = { PATH, HOME, KUBECACHEDIR, KUBECONFIG, ...variables };
    const child = spawn('bash', ['-e', '-o', 'pipefail', '-c', script], {
      cwd,
      env,
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.#pid = child.pid;
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      this.#stdout += text;
      this.#output += text;
    });
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      this.#output += text;
    });
    const timer = setTimeout(() => this[Symbol.dispose](), PATIENCE_MS);
    this.done = new Promise((resolve, reject) => {
      child.once('error', reject);
      child.once('close', (code) => {
        clearTimeout(timer);
        this.#hasEnded = true;
        if (code === 0) resolve(this.#stdout);
        else reject(new ShellError(code === null ? 'timed out' : `exit code ${code}`, script, this.#output));
      });
    });
    // A script in the background is ended without anyone waiting for it.
    this.done.catch(() => undefined);
  }

  /** Waits until the script has printed a match. @returns the match's first group */
  async printed(pattern: RegExp): Promise<string> {
    await until(`output ${pattern}`, async () => this.#hasEnded || pattern.test(this.#output));
    const found = pattern.exec(this.#output)?.[1];
    if (found === undefined) throw new Error(`ended without printing ${pattern}: ${this.#output}`);
    return found;
  }

  [Symbol.dispose](): void {
    if (this.#hasEnded || this.#pid === undefined) return;
    try {
      process.kill(-this.#pid, 'SIGKILL');
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }
}

/** Waits until a condition holds. An error counts as "not yet", and the last one is reported when the time is up. */
export async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + PATIENCE_MS;
  let lastError = '';
  for (;;) {
    try {
      if (await holds()) return;
    } catch (error) {
      lastError = `; last error: ${(error as Error).message}`;
    }
    if (performance.now() > deadlineMs) throw new Error(`timed out waiting for ${what}${lastError}`);
    await sleep(POLL_MS);
  }
}
