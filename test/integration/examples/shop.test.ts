/** Follows docs/guide/application.md as a reader would. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../e2e/test-cluster.ts';

const ROOT = join(import.meta.dirname, '../../..');
const SHOP = join(ROOT, 'examples', 'shop');
const PAGE = readFileSync(join(ROOT, 'docs', 'guide', 'application.md'), 'utf8');

interface Program {
  readonly lines: readonly string[];
  /** Waits for a line, which the page must show, too. */
  prints(line: string): Promise<void>;
  /** Ctrl-C must end it without an error. */
  stop(): Promise<void>;
}

let cluster: TestCluster;
let project: string;

beforeAll(async () => {
  project = mkdtempSync(join(tmpdir(), 'ledgermq-shop-'));
  cpSync(SHOP, project, { recursive: true });
  // The package's name leads to the source, so that the test needs no build.
  const installed = join(project, 'node_modules', 'ledgermq');
  mkdirSync(installed, { recursive: true });
  writeFileSync(join(installed, 'package.json'), JSON.stringify({ exports: './index.mjs' }));
  writeFileSync(join(installed, 'index.mjs'), `export * from "${pathToFileURL(join(ROOT, 'src', 'index.ts'))}";`);
  cluster = await TestCluster.start({ autoCreateTopics: 'on' });
});

afterAll(async () => {
  await cluster.stop();
  rmSync(project, { recursive: true, force: true, maxRetries: 5 });
});

function start(file: string): Program {
  const env = { ...process.env, LEDGERMQ_ENDPOINT: cluster.local.endpoints[0], PORT: '0', NODE_NO_WARNINGS: '1' };
  const child = spawn(process.execPath, [file], { cwd: project, env, stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(child, 'close');
  onTestFinished(() => void child.kill('SIGKILL'));
  const lines: string[] = [];
  createInterface({ input: child.stdout }).on('line', (line) => lines.push(line));
  return {
    lines,
    prints: async (line) => {
      expect(PAGE).toContain(line);
      await expect.poll(() => lines).toContain(line);
    },
    stop: async () => {
      child.kill('SIGINT');
      expect(await ended).toEqual([0, null]);
    },
  };
}

/** Sends the page's request for this order. */
async function order(web: Program, id: string): Promise<void> {
  await expect.poll(() => web.lines[0]).toMatch(/^listening on port \d+$/);
  const path = new RegExp(`127.0.0.1:3000(/\\?id=${id}&.*)'`).exec(PAGE)?.[1];
  const response = await fetch(`http://127.0.0.1:${web.lines[0]?.split(' ').at(-1)}${path}`, { method: 'POST' });
  expect(await response.text()).toBe(`accepted ${id}\n`);
}

/** Runs the page's command that begins with these words. @returns its output */
async function command(words: string): Promise<string> {
  const line = new RegExp(`^npx ledgermq (${words}.*)`, 'm').exec(PAGE)?.[1] as string;
  const { exit, stdout, stderr } = await cluster.cli(...line.replaceAll("'", '').split(' '));
  expect(exit, stderr).toBe(0);
  return stdout;
}

test('the page shows the files of the example', () => {
  const blocks = Array.from(PAGE.matchAll(/^```js\n([\s\S]*?)^```/gm), ([, block]) => block);
  expect(blocks).toEqual(
    ['common', 'web', 'mailer', 'billing'].map((name) => readFileSync(join(SHOP, `${name}.mjs`), 'utf8')),
  );
});

test('the shop survives a repeated request, a stopped worker, a failed job and a killed leader', async () => {
  const [web, firstMailer, billing] = [start('web.mjs'), start('mailer.mjs'), start('billing.mjs')];
  await order(web, 'o-1');
  await firstMailer.prints('mailed the receipt for o-1 to ann@example.com');
  await billing.prints('booked o-1, sales are 30');
  await order(web, 'o-1');

  await firstMailer.stop();
  await order(web, 'o-2');
  await command('group lag');
  const mailer = start('mailer.mjs');
  await mailer.prints('mailed the receipt for o-2 to bob@example.com');

  await order(web, 'o-3');
  await mailer.prints('failed: cy is not an address');
  await expect.poll(() => command('dlq list')).toContain('a:0');
  await command('dlq replay');
  await mailer.prints('mailed the receipt for o-3 to cy@example.com');
  await billing.prints('booked o-3, sales are 60');
  expect([firstMailer, mailer, billing].map(({ lines }) => lines.length)).toEqual([1, 3, 3]);

  await cluster.local.kill((await cluster.local.leader()) as number);
  await order(web, 'o-4');
  await billing.prints('booked o-4, sales are 100');
  await Promise.all([web.stop(), mailer.stop(), billing.stop()]);
});
