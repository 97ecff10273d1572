/** Follows docs/guide/application.md as a reader would. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import type { Ran } from '../../tools/support/cli/run.ts';
import { TestCluster } from '../e2e/test-cluster.ts';
import { startGuarded } from './logins.ts';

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

/** The cluster, and how the reader uses it. */
interface Shop {
  readonly cluster: TestCluster;
  cli(...args: string[]): Promise<Ran>;
  /** The variables with which a program logs in. */
  loginOf(program: string): Record<string, string>;
}

let project: string;

beforeEach(() => {
  project = mkdtempSync(join(tmpdir(), 'ledgermq-shop-'));
  cpSync(SHOP, project, { recursive: true });
  // The package's name leads to the source, so that the test needs no build.
  const installed = join(project, 'node_modules', 'ledgermq');
  mkdirSync(installed, { recursive: true });
  writeFileSync(join(installed, 'package.json'), JSON.stringify({ exports: './index.mjs' }));
  writeFileSync(join(installed, 'index.mjs'), `export * from "${pathToFileURL(join(ROOT, 'src', 'index.ts'))}";`);
});

afterEach(() => rmSync(project, { recursive: true, force: true, maxRetries: 5 }));

function start({ cluster, loginOf }: Shop, name: string): Program {
  const [endpoint] = cluster.local.endpoints;
  const env = { ...process.env, ...loginOf(name), LEDGERMQ_ENDPOINT: endpoint, PORT: '0', NODE_NO_WARNINGS: '1' };
  const child = spawn(process.execPath, [`${name}.mjs`], { cwd: project, env, stdio: ['ignore', 'pipe', 'inherit'] });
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
async function command(shop: Shop, words: string): Promise<string> {
  const [, line = '', file] = new RegExp(`^npx ledgermq (${words}.*?)(?: > (.+))?$`, 'm').exec(PAGE) ?? [];
  const args = Array.from(line.matchAll(/'([^']*)'|\S+/g), ([word, quoted]) => quoted ?? word);
  const { exit, stdout, stderr } = await shop.cli(...args);
  expect(exit, stderr).toBe(0);

  if (file !== undefined) writeFileSync(join(project, file), stdout);
  return stdout;
}

/** The sections "Run it" and "Break it". */
async function runAndBreak(shop: Shop): Promise<void> {
  const [web, firstMailer, billing] = [start(shop, 'web'), start(shop, 'mailer'), start(shop, 'billing')];
  await order(web, 'o-1');
  await firstMailer.prints('mailed the receipt for o-1 to ann@example.com');
  await billing.prints('booked o-1, sales are 30');
  await order(web, 'o-1');

  await firstMailer.stop();
  await order(web, 'o-2');
  await command(shop, 'group lag');
  const mailer = start(shop, 'mailer');
  await mailer.prints('mailed the receipt for o-2 to bob@example.com');

  await order(web, 'o-3');
  await mailer.prints('failed: cy is not an address');
  await expect.poll(() => command(shop, 'dlq list')).toContain('a:0');
  await command(shop, 'dlq replay');
  await mailer.prints('mailed the receipt for o-3 to cy@example.com');
  await billing.prints('booked o-3, sales are 60');
  expect([firstMailer, mailer, billing].map(({ lines }) => lines.length)).toEqual([1, 3, 3]);

  const { local } = shop.cluster;
  await local.kill((await local.leader()) as number);
  await order(web, 'o-4');
  await billing.prints('booked o-4, sales are 100');
  await Promise.all([web.stop(), mailer.stop(), billing.stop()]);
}

test('the page shows the files of the example', () => {
  const blocks = Array.from(PAGE.matchAll(/^```js\n([\s\S]*?)^```/gm), ([, block]) => block);
  expect(blocks).toEqual(
    ['common', 'web', 'mailer', 'billing'].map((name) => readFileSync(join(SHOP, `${name}.mjs`), 'utf8')),
  );
});

test('the shop survives a repeated request, a stopped worker, a failed job and a killed leader', async () => {
  const cluster = await TestCluster.start({ autoCreateTopics: 'on' });
  onTestFinished(() => cluster.stop());
  await runAndBreak({ cluster, cli: (...args) => cluster.cli(...args), loginOf: () => ({}) });
});

test("it does the same with the page's users, and no request of theirs is refused", async () => {
  const { cluster, admin, refusals } = await startGuarded(project, { autoCreateTopics: 'on' });
  onTestFinished(() => cluster.stop());
  const loginOf = (user: string) => ({ LEDGERMQ_USER: user, LEDGERMQ_PASSWORD_FILE: `${user}.password` });
  const shop = { cluster, cli: admin, loginOf };

  const users = ['web', 'mailer', 'billing'];
  for (const topic of ['orders', 'mails']) await command(shop, `topic create ${topic}`);
  for (const user of users) await command(shop, `user create ${user}`);

  await runAndBreak(shop);
  expect(users.flatMap(refusals)).toEqual([]);
});
