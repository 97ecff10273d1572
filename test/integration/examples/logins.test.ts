/** Runs each example as a user who has only what the table of docs/reference/rules.md names for its work. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type GuardedCluster, startGuarded } from './logins.ts';
import { needsTo } from './permission-table.ts';
import { runExample } from './run.ts';

const EXAMPLES = join(import.meta.dirname, '../../../examples');

/** The first choice for each need in the row with these words. @param group default: that of a job queue */
const to = (words: string, topic: string, group = topic): string[] =>
  needsTo(words, topic, group).map(({ resource, choices }) => `${choices[0]} ${resource}`);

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
    ...to('read retries and dead letters', 'invoices', 'book-keeping'),
    ...to('replay a dead letter', 'invoices', 'book-keeping'),
  ],
  decoupling: stream('paid', 'order', 'sms', 'points'),
  deduplication: jobQueue('follow-ups'),
  'from-bullmq': [
    ...jobQueue('shop-mails'),
    ...to('change a schedule', 'shop-mails'),
    ...to('pause or limit', 'shop-mails'),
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
  webhooks: [...jobQueue('webhooks'), ...to('pause or limit', 'webhooks'), ...to("count a group's jobs", 'webhooks')],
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
  const files = readdirSync(EXAMPLES).filter((file) => file.endsWith('.ts'));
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
