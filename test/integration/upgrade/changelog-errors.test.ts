/** What worked with 0.7.0 and no longer does says what to change, and where the changelog has that step. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { decodePem, readCertificates } from '../../../src/base/key-pair.ts';
import { Exit } from '../../../src/cli/context.ts';
import { parseDefinitions } from '../../../src/cli/definitions/file.ts';
import { bodyLines } from '../../../src/cli/input/body-lines.ts';
import { parseFilter } from '../../../src/cli/input/filters.ts';
import { parseTime } from '../../../src/cli/input/times.ts';
import { explain } from '../../../src/cli/output/advice.ts';
import { waitMsOf } from '../../../src/client/attempts/retry-backoff.ts';
import { Denials } from '../../../src/client/login.ts';
import { parseConfigFile } from '../../../src/config/file.ts';
import { readConfig } from '../../../src/config.ts';
import { asUtf8 } from '../../../src/gateway/http-jobs/charset.ts';
import { type ClientCredentials, LedgerClient, LedgerError } from '../../../src/index.ts';
import { refuseUnchosenAccess } from '../../../src/server/process/exposure.ts';
import { startTestBroker, type TestBroker } from '../../../src/testing.ts';

const CHANGELOG = readFileSync(join(import.meta.dirname, '../../../CHANGELOG.md'), 'utf8');

/** It rejects with the first error that the program's author would see. */
type Program = (client: LedgerClient, topic: string) => Promise<unknown>;

const clientWith = (credentials: object): LedgerClient =>
  new LedgerClient({ endpoints: broker.endpoint, credentials: credentials as ClientCredentials });

/** Each has the words that both its error and its step must have. The first three are examples of 0.7.0's manual. */
const PROGRAMS: readonly (readonly [name: string, words: string, run: Program])[] = [
  [
    'a loop without ack()',
    '`await message.ack()`',
    async (client, topic) => {
      await client.producer().send({ topic, body: 'o-1' });
      for await (const message of client.consumer({ group: topic, topic })) message.text();
    },
  ],
  [
    'a batch with Promise.allSettled()',
    'Promise.all(jobs.map((job) => send(job).catch(job.fail)))',
    async (client, topic) => {
      const { promise, reject } = Promise.withResolvers();
      using _warnings = vi.spyOn(console, 'warn').mockImplementation(reject);
      await client.jobs(topic).add('ann');
      await client.jobs(topic).work({ batchHandler: (jobs) => Promise.allSettled(jobs) });
      await promise;
    },
  ],
  [
    'a batch that returns results',
    'job.ack',
    async (client, topic) => {
      const queue = client.jobs(topic);
      await queue.work({ batchHandler: (jobs) => jobs.map((job) => job.text()), onError: () => {} });
      return queue.result(await queue.add('ann', { keepResult: true }));
    },
  ],
  [
    'a low ackIndex',
    '`await message.ack()` for each finished message, and throw to retry the others',
    async (client, topic) => {
      const { promise, reject } = Promise.withResolvers();
      await client.producer().send({ topic, body: 'o-1' });
      const batchHandler = (_: unknown, context: object): void => void Object.assign(context, { ackIndex: -1 });
      await client.consumer({ group: topic, topic, batchHandler, onError: reject }).start();
      return promise;
    },
  ],
  [
    'a batch with two ordering keys',
    'sendMany()',
    (client, topic) => client.producer().sendBatch(['a', 'b'].map((key) => ({ topic, orderingKey: key, body: key }))),
  ],
  [
    'options after a message',
    'into each message',
    (client, topic) => client.producer().send({ topic, body: '' }, { delayMs: 5 }),
  ],
  ['a Set in a body', '[...', (client, topic) => client.producer().send({ topic, body: { tags: new Set('a') } })],
  [
    'an open broker',
    'LEDGERMQ_CLIENT_ACCESS=open',
    async () => refuseUnchosenAccess(readConfig({ flags: { host: '::' } })),
  ],
  ['credentials with a secret', 'credentials.secret', async () => clientWith({ user: 'shop', secret: 'x' })],
  ['credentials if offered', 'credentials.ifOffered', async () => clientWith({ user: 'shop', ifOffered: true })],
  ['the backlog policy auto', 'backlog', async () => readConfig({ flags: { backlogPolicy: 'auto' } })],
  ['a misspelt variable', 'LEDGERMQ_CLIENT_ACCES', async () => readConfig({ env: { LEDGERMQ_CLIENT_ACCES: 'open' } })],
  ['settings in UTF-16', 'iconv -f', async () => parseConfigFile('b.json', Buffer.from('{}', 'utf16le'))],
  [
    'a certificate in UTF-16',
    'iconv -f',
    async () => readCertificates({ name: 'caFile', text: decodePem(Buffer.from('-----BEGIN CERTIFICATE', 'utf16le')) }),
  ],
  ['definitions in UTF-16', 'not UTF-8', async () => parseDefinitions('d.json', Buffer.from('{}', 'utf16le'))],
  ['lines in Latin-1', 'not UTF-8', () => Array.fromAsync(bodyLines('a.txt', [Buffer.from('Müller', 'latin1')]))],
  ['a request in Latin-1', 'charset', async () => asUtf8({ 'content-type': 'text/plain' }, Buffer.from('ü', 'latin1'))],
  ['a time in words', 'now-2h', async () => parseTime('2 hours ago', Date.now())],
  ['a time in 1970', '1970', async () => parseTime('1970-01-02T00:00:00Z', Date.now())],
  [
    'seconds in place of milliseconds',
    '1970',
    (client, topic) => client.producer().send({ topic, body: '', deliverAt: 1_800_000_000 }),
  ],
  [
    'a command without a login',
    'login',
    async () => {
      const denials = new Denials('ws://a:1', false);
      denials.ended(new LedgerError('AUTHENTICATION_FAILED'), 0, 0);
      const stderr = new PassThrough();
      await explain({ env: {}, stdin: stderr, stdout: stderr, stderr, exit: Exit.done }, denials.error, null);
      throw new Error(String(stderr.read()));
    },
  ],
  ['a wildcard in a tag', 'paid*', async () => parseFilter('paid*')],
  ['a wait of a year', '40 days', async () => waitMsOf('the time of backOff()', 365 * 86_400_000)],
];

let broker: TestBroker;
beforeAll(async () => {
  broker = await startTestBroker();
});
afterAll(() => broker.stop());

/** The first section with this heading, which is the one under "What you must change". */
const sectionOf = (heading: string): string =>
  CHANGELOG.split(/^#+ /m).find((section) => section.startsWith(`${heading}\n`)) ?? '';

test.for(PROGRAMS)('%s is led to its step in the changelog', async ([name, words, run]) => {
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  const text = await run(client, name.replaceAll(/\W/g, '-')).then(() => 'no error', String);

  expect(text).toContain(words);
  expect(text).toMatch(/see ".+" in ledgermq's CHANGELOG\.md/);
  expect(sectionOf(/see "(.+)"/.exec(text)?.[1] ?? '')).toContain(words);
});
