import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';

export const TIMEOUT_MS = 600_000;

export interface Output {
  readonly stdout: string;
  readonly stderr: string;
}

/** A directory with a package.json, as a user has it. */
export class Project {
  readonly dir: string;

  constructor(dir: string, manifest: object = {}) {
    this.dir = dir;
    mkdirSync(dir, { recursive: true });
    this.write('package.json', JSON.stringify({ name: 'application', private: true, ...manifest }));
  }

  path(...names: string[]): string {
    return join(this.dir, ...names);
  }

  bin(name: string): string {
    return this.path('node_modules', '.bin', name);
  }

  write(name: string, text: string): void {
    writeFileSync(this.path(name), text);
  }

  /** Rejects with both outputs, because compilers and package managers report errors on either. */
  async run(command: string, args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Output> {
    const options = {
      cwd: this.dir,
      env: { ...process.env, ...env },
      timeout: TIMEOUT_MS,
      maxBuffer: 64 * 1024 * 1024,
    };
    try {
      return await promisify(execFile)(command, args, options);
    } catch (error) {
      throw new Error(`${(error as Error).message}\n${(error as Output).stdout}`);
    }
  }

  async install(...packages: string[]): Promise<void> {
    await this.run('npm', ['install', '--no-audit', '--no-fund', '--prefer-offline', ...packages]);
  }

  /** Starts a program that keeps running, and waits for its first line. Disposing kills it. */
  async start(command: string, args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Started> {
    const child = spawn(command, args, {
      cwd: this.dir,
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const line = await new Promise<string>((resolve, reject) => {
      createInterface({ input: child.stdout }).once('line', resolve);
      once(child, 'close').then(
        ([code]) => reject(new Error(`${command} ${args.join(' ')} ended with ${code}`)),
        reject,
      );
    });
    return { child, line, [Symbol.dispose]: () => void child.kill('SIGKILL') };
  }
}

export interface Started extends Disposable {
  readonly child: ChildProcess;
  readonly line: string;
}
