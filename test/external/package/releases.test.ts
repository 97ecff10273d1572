/**
 * Programs that users have written or will copy from the guide, against a build of today's package. releases/README.md
 * says what is pinned.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, globSync, mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { startTestBroker } from '../../../src/testing.ts';
import { RedisServer } from '../stores/redis-server.ts';
import { compile } from './compile.ts';
import { compileGuide } from './guide-snippets.ts';
import { HABITS, TYPED_WORKER } from './programs.ts';
import { Project, TIMEOUT_MS } from './projects.ts';
import { brokenUses } from './releases/public-types.ts';
import { ROOT } from './ten-lines.ts';

/** The last release, 0.8.0. */
const RELEASE = 'level-14';
/** Changes of types that are intended. The changelog lists them. */
const CHANGED: readonly string[] = [
  'read AddOptions.replace',
  'read BusyKey.heldBy',
  'read CONSUMER_DEFAULTS',
  'read JobQuery.state',
  'read ListedJob.state',
  'read POP_CONSUMER_DEFAULTS',
  'read RemoveAllOptions.state',
];
/** Examples that print measurements or dates. */
const VARYING = /answering-sooner|from-bullmq|log-collection|peak-shaving|recurring|scaling-out|webhooks/;
const EXAMPLES_AT_ONCE = 4;
/** It needs two sends within a second, so it runs after the others, with a broker that is warm and idle. */
const HASTY = 'order-timeout.ts';

/** A copy of the package. Files below it reach the build as `ledgermq`, through the `exports` of its package.json. */
let built: Project;
let redis: RedisServer;

beforeAll(async () => {
  redis = await RedisServer.start();
  // package.test.ts rebuilds the checkout's dist/ at the same time.
  built = new Project(realpathSync(mkdtempSync(join(tmpdir(), 'ledgermq-releases-'))));
  for (const name of ['src', 'build.ts', 'package.json', 'tsconfig.json', 'tsconfig.build.json'])
    cpSync(join(ROOT, name), built.path(name), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules'), built.path('node_modules'));
  await built.run(process.execPath, ['build.ts']);
  mkdirSync(built.path(RELEASE));
  execFileSync('tar', ['-xzf', join(import.meta.dirname, 'releases', `${RELEASE}.tar.gz`), '-C', built.path(RELEASE)]);
}, TIMEOUT_MS);

afterAll(async () => {
  await redis.stop();
  rmSync(built.dir, { recursive: true, force: true });
});

describe('the last release', () => {
  test('its public types can be used as before', () => {
    const broken = brokenUses(built.path(RELEASE, 'types'));
    expect([...broken].filter(([use]) => !CHANGED.includes(use))).toEqual([]);
    expect(CHANGED.filter((use) => !broken.has(use))).toEqual([]);
  });

  test('its examples compile', () => {
    const files = globSync(built.path(RELEASE, 'examples', '**', '*.ts'));
    expect(files.length).toBeGreaterThanOrEqual(14);
    expect(compile(files)).toEqual([]);
  });

  test('its examples print the same lines', { timeout: TIMEOUT_MS }, async () => {
    await using broker = await startTestBroker();
    const files = globSync(built.path(RELEASE, 'examples', '*.ts'))
      .filter((file) => basename(file) !== HASTY)
      .values();
    const lines: string[] = [];
    const run = async (rest: Iterable<string>): Promise<void> => {
      for (const file of rest) {
        const { stdout } = await built.run(process.execPath, [file], {
          LEDGERMQ_ENDPOINT: broker.endpoint,
          REDIS_URL: redis.path,
        });
        const text = VARYING.test(basename(file)) ? stdout.replace(/((?<= )-)?\d+(\.\d+)?/g, 'N') : stdout;
        for (const line of text.trimEnd().split('\n')) lines.push(`${basename(file, '.ts')}: ${line}\n`);
      }
    };
    await Promise.all(Array.from({ length: EXAMPLES_AT_ONCE }, () => run(files)));
    await run([built.path(RELEASE, 'examples', HASTY)]);
    await expect(lines.sort((a, b) => (a < b ? -1 : 1)).join('')).toMatchFileSnapshot(`releases/${RELEASE}.txt`);
  });
});

test('habits of released programs that no example has still compile', () => {
  built.write('habits.ts', HABITS);
  expect(compile([built.path('habits.ts')])).toEqual([]);
});

test('a worker with a schema and PostgreSQL needs no annotation', () => {
  built.write('worker.ts', TYPED_WORKER);
  expect(compile([built.path('worker.ts')])).toEqual([]);
});

test('each snippet of the guide compiles with strict', () => {
  const { snippets, errors } = compileGuide(built.path('guide'));
  expect(errors).toEqual([]);
  expect(snippets).toBeGreaterThan(40);
});
