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

/** Changes of types that are intended, or that a later release has published. The changelog lists them. */
const SINCE_LEVEL_14 = ['write SqliteDatabase'];
const SINCE_LEVEL_8 = [
  ...SINCE_LEVEL_14,
  'write ConsumeContext',
  ...['topic', 'handler', 'ordered', 'filter'].map((option) => `read PopConsumerOptions.${option}`),
  'read TransactionProducerOptions.checkLocalTransaction',
];
const SINCE_LEVEL_7 = [
  'read CONSUMER_DEFAULTS',
  'read POP_CONSUMER_DEFAULTS',
  'read ClientOptions.credentials',
  'read ClientOptions.endpoints',
  'read DeadLetterChanges.body',
  'read DeadLetterQuery.filter',
  'read MessageQuery.fromTimeMs',
  'read MessageQuery.toTimeMs',
  'read ReplayQuery.changes',
  'read ReplayQuery.filter',
];
/** The declarations of 0.1.0 also had members that only the client itself calls. */
const INTERNAL = /\.(pushed|sendHalf)$|ReceivedMessage\.(handled|place|arrival)$/;
const RELEASES = [
  { name: 'level-6', changed: [...SINCE_LEVEL_7, ...SINCE_LEVEL_8] },
  { name: 'level-7', changed: SINCE_LEVEL_8 },
  { name: 'level-8', changed: SINCE_LEVEL_14 },
  { name: 'level-9', changed: SINCE_LEVEL_14 },
  { name: 'level-10', changed: SINCE_LEVEL_14 },
  { name: 'level-11', changed: SINCE_LEVEL_14 },
  { name: 'level-12', changed: SINCE_LEVEL_14 },
  { name: 'level-13', changed: SINCE_LEVEL_14 },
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
  for (const { name } of RELEASES) {
    mkdirSync(built.path(name));
    execFileSync('tar', ['-xzf', join(import.meta.dirname, 'releases', `${name}.tar.gz`), '-C', built.path(name)]);
  }
}, TIMEOUT_MS);

afterAll(async () => {
  await redis.stop();
  rmSync(built.dir, { recursive: true, force: true });
});

describe.each(RELEASES)('the release $name', ({ name, changed }) => {
  test('its public types can be used as before', () => {
    const broken = brokenUses(built.path(name, 'types'));
    expect([...broken].filter(([use]) => !changed.includes(use) && !INTERNAL.test(use))).toEqual([]);
    expect(changed.filter((use) => !broken.has(use))).toEqual([]);
  });

  test('its examples compile', () => {
    const files = globSync(built.path(name, 'examples', '**', '*.ts'));
    expect(files.length).toBeGreaterThanOrEqual(14);
    expect(compile(files)).toEqual([]);
  });

  test('its examples print the same lines', { timeout: TIMEOUT_MS }, async () => {
    await using broker = await startTestBroker();
    const files = globSync(built.path(name, 'examples', '*.ts'))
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
    await run([built.path(name, 'examples', HASTY)]);
    await expect(lines.sort((a, b) => (a < b ? -1 : 1)).join('')).toMatchFileSnapshot(`releases/${name}.txt`);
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
