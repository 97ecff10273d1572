/** Runs each example as a user who has only what the table of docs/reference/rules.md names for its work. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type GuardedCluster, startGuarded } from './logins.ts';
import { runExample } from './run.ts';

const ROOT = join(import.meta.dirname, '../../..');
const RULES = readFileSync(join(ROOT, 'docs/reference/rules.md'), 'utf8');
const TABLE = (/^\| to \| on the topic \|.*\n((\|.*\n)+)/m.exec(RULES)?.[1] ?? '').split('\n');

/**
 * The permissions in the row with these words. Of a choice such as "`Sub` or `Get`", it takes the first.
 * @param group default: that of a job queue
 */
function to(words: string, topic: string, group = topic): string[] {
  const rows = TABLE.map((line) => line.split('|').slice(1)).filter(([work]) => work?.includes(words));
  if (rows.length !== 1) throw new Error(`${rows.length} rows of the table of permissions say "${words}"`);

  const [, ...cells] = rows[0] as string[];
  return [`Topic:${topic}`, `Group:${group}`, 'Cluster:*'].flatMap((resource, at) => {
    const needed = (cells[at] ?? '').replace(/(, `\w+`)* or `\w+`/g, '');
    return Array.from(needed.matchAll(/`(\w+)`/g), ([, action]) => `${action} ${resource}`);
  });
}

const stream = (topic: string, ...groups: string[]): string[] => [
  ...to('create a topic', topic),
  ...to('send,', topic),
  ...groups.flatMap((group) => to(' consume ', topic, group)),
];
const jobQueue = (name: string): string[] => [
  ...to('create a job queue', name),
  ...to('send,', name),
  ...to(' consume ', name),
];

const PERMISSIONS: Readonly<Record<string, readonly string[]>> = {
  'answering-sooner': stream('placed', 'sms-later', 'points-later'),
  'batch-migration': stream('migration', 'migration'),
  'configuration-broadcast': stream('configuration', 'shop-configuration'),
  'dead-letters': [
    ...stream('invoices', 'book-keeping'),
    ...to('read dead letters', 'invoices', 'book-keeping'),
    ...to('replay a dead letter', 'invoices', 'book-keeping'),
  ],
  decoupling: stream('paid', 'order', 'sms', 'points'),
  deduplication: jobQueue('follow-ups'),
  'from-bullmq': [
    ...jobQueue('shop-mails'),
    ...to('change a schedule', 'shop-mails'),
    ...to('change these', 'shop-mails'),
  ],
  'idempotence-unique-key': [
    ...stream('earned', 'points-accounts'),
    ...to('reset its offsets', 'earned', 'points-accounts'),
  ],
  jobs: jobQueue('thumbnails'),
  'log-collection': stream('logs', 'log-archive', 'log-alarms'),
  'login-codes': jobQueue('login-codes'),
  'order-lifecycle': stream('lifecycle', 'lifecycle'),
  'order-timeout': stream('payment-due', 'payment-due'),
  'peak-shaving': stream('sale', 'database'),
  recurring: [...jobQueue('reports'), ...to('change a schedule', 'reports')],
  report: ['report-parts', 'report-mails'].flatMap((name) => [...jobQueue(name), ...to("a job's state", name)]),
  'request-reply': [...jobQueue('prices'), ...stream('prices-replies'), ...to('without a group', 'prices-replies')],
  'scaling-out': [...stream('pictures', 'thumbnails'), ...to('members and lag', 'pictures', 'thumbnails')],
  transfer: [...stream('transfers', 'bank-b'), ...to('decide a transaction', 'transfers')],
  'typed-topics': jobQueue('bookings'),
  'urgent-mails': jobQueue('urgent-mails'),
  webhooks: [...jobQueue('webhooks'), ...to('change these', 'webhooks'), ...to("count a group's jobs", 'webhooks')],
};

let directory: string;
let guarded: GuardedCluster;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'ledgermq-examples-'));
  guarded = await startGuarded(directory);
});

afterAll(async () => {
  await guarded.cluster.stop();
  rmSync(directory, { recursive: true });
});

test('each example has its permissions, except the one that needs Redis', () => {
  const files = readdirSync(join(ROOT, 'examples')).filter((file) => file.endsWith('.ts'));
  expect(files.filter((file) => !(file.replace('.ts', '') in PERMISSIONS))).toEqual(['idempotence-redis.ts']);
});

test.each(Object.entries(PERMISSIONS))('%s ends without a refused request', async (name, permissions) => {
  const passwordFile = join(directory, `${name}.password`);
  writeFileSync(passwordFile, `the password of ${name}`, { mode: 0o600 });
  const allowed = [...new Set(permissions)].flatMap((permission) => ['--allow', permission]);
  const created = await guarded.admin('user', 'create', name, '--password-file', passwordFile, ...allowed);
  expect(created.exit, created.stderr).toBe(0);

  const login = { LEDGERMQ_USER: name, LEDGERMQ_PASSWORD_FILE: passwordFile };
  await runExample(name, guarded.cluster.local.endpoints, login);
  expect(guarded.refusals(name)).toEqual([]);
});
