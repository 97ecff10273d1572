import { spawn } from 'node:child_process';
import { closeSync, constants, openSync, readFileSync, readSync, writeFileSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { NodeLineOutput } from '../../../src/io/node/line-output.ts';

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await sleep(1);
}

async function directory(): Promise<string> {
  const { path, remove } = await mkdtempDisposable(join(tmpdir(), 'line-output-'));
  onTestFinished(remove);
  return path;
}

function opened(path: string, flags: number): number {
  const fd = openSync(path, flags);
  onTestFinished(() => closeSync(fd));
  return fd;
}

/** Runs a program whose standard output is a pipe that is never read. @returns its exit code */
function runUnread(script: string): Promise<number | null> {
  const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  child.stdout.on('error', () => undefined);
  onTestFinished(() => void child.kill('SIGKILL'));
  return new Promise((resolve) => void child.once('exit', resolve));
}

describe('lines for standard output', () => {
  test('come out in order and whole', async () => {
    const path = join(await directory(), 'log');
    writeFileSync(path, '');
    const output = new NodeLineOutput(opened(path, constants.O_WRONLY));
    const lines = Array.from({ length: 5_000 }, (_, number) => `line ${number} ${'x'.repeat(number % 97)}\n`);
    for (const line of lines) output.write(line);
    await until(() => readFileSync(path).length === lines.join('').length);
    expect(readFileSync(path, 'utf8')).toBe(lines.join(''));
    expect(output.lostLines).toBe(0);
  });

  test('a full device costs lines, which are counted', async () => {
    const output = new NodeLineOutput(opened('/dev/full', constants.O_WRONLY), {
      maxQueuedBytes: 100,
      failedRetryMs: 1,
    });
    for (let number = 0; number < 30; number++) output.write('ten bytes\n');
    output.flushSync();
    expect(output.lostLines).toBeGreaterThan(0);
  });

  test('a reader that stands still gets what was kept, and hears how much was lost, once it reads again', async () => {
    const path = join(await directory(), 'fifo');
    await new Promise((resolve) => void spawn('mkfifo', [path]).once('exit', resolve));
    const reader = opened(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const output = new NodeLineOutput(opened(path, constants.O_WRONLY | constants.O_NONBLOCK), {
      maxQueuedBytes: 100_000,
    });
    const reports: number[] = [];
    output.onRecovered = (lines) => reports.push(lines);
    const line = `${'x'.repeat(999)}\n`;
    for (let number = 0; number < 1_000; number++) output.write(line);
    expect(output.lostLines).toBeGreaterThan(800);
    const chunk = Buffer.alloc(65_536);
    let readBytes = 0;
    await until(() => {
      try {
        readBytes += readSync(reader, chunk);
      } catch {
        // Nothing there yet.
      }
      return reports.length > 0;
    });
    expect(reports).toEqual([output.lostLines]);
    expect(readBytes).toBeLessThanOrEqual((1_000 - output.lostLines) * line.length);
  });

  test('a process with an unread pipe as standard output can end', async () => {
    const module = join(import.meta.dirname, '../../../src/io/node/line-output.ts');
    const script = `const { standardOutput } = await import(${JSON.stringify(module)});
      for (let i = 0; i < 1000; i++) standardOutput(1).write('x'.repeat(999) + '\\n');
      setTimeout(() => process.exit(7), 10);`;
    expect(await runUnread(script)).toBe(7);
  });
});
