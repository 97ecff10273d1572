import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { LedgerClient, NonRetryableError, type ReceivedMessage } from '../../../../src/index.ts';
import { LISTED_STATES } from '../../../../src/protocol/operations/job-lists.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

const HOUR_MS = 3_600_000;
const PATIENT = { timeout: 60_000 };
const PASSWORD = 'the first password';
const QUEUE = 'group=payroll&topic=salaries';

/** A broker with a job in each state. Each body, key, tag and error has the word “secret”. */
class Payroll implements AsyncDisposable {
  readonly #stack = new AsyncDisposableStack();
  readonly ids: string[] = [];
  broker!: OneBroker;
  client!: LedgerClient;

  async start(hasUsers: boolean): Promise<void> {
    const settings = (directory: string): Record<string, string> => {
      const [adminPasswordFile, signingKeyFile] = [join(directory, 'password'), join(directory, 'key')];
      writeFileSync(adminPasswordFile, PASSWORD);
      writeFileSync(signingKeyFile, 'k'.repeat(64));
      return hasUsers ? { clientAccess: 'enforce', adminPasswordFile, signingKeyFile } : {};
    };
    this.broker = this.#stack.use(await OneBroker.start(settings));
    const login = hasUsers ? { credentials: { user: 'admin', password: PASSWORD } } : {};
    this.client = this.#stack.use(new LedgerClient({ endpoints: this.broker.endpoint, logger: false, ...login }));
    const admin = this.client.admin();
    await admin.createTopic('salaries', { queues: 1 });
    const running = Promise.withResolvers<void>();
    this.#stack.defer(running.resolve);
    const handler = (job: ReceivedMessage): Promise<void> => {
      if (job.text() === 'secret inProgress') return running.promise;
      throw job.text() === 'secret deadLetter' ? new NonRetryableError('secret error') : new Error('secret error');
    };
    const retries = {
      retryBackoffBaseMs: HOUR_MS,
      retryBackoffCapMs: HOUR_MS,
      retryJitter: false,
      onError: () => undefined,
    };
    await this.client.popConsumer({ group: 'payroll', topic: 'salaries', handler, ...retries }).start();
    for (const state of ['deadLetter', 'retrying', 'inProgress', 'delayed']) await this.#send(state);
    const begun = { deadLetter: 1, retrying: 1, inProgress: 1 };
    await vi.waitFor(async () => expect(await admin.countJobs('payroll', 'salaries')).toMatchObject(begun), PATIENT);
    await admin.pauseGroup('payroll');
    await this.#send('waiting');
  }

  async #send(state: string): Promise<void> {
    const message = { topic: 'salaries', body: `secret ${state}`, keys: ['secret-key'], tag: 'secret-tag' };
    const { msgId } = await this.client
      .producer()
      .send({ ...message, ...(state === 'delayed' && { delayMs: HOUR_MS }) });
    this.ids.push(msgId);
  }

  /** Every page that has something of a message. */
  get paths(): string[] {
    return [
      ...LISTED_STATES.map((state) => `jobs?${QUEUE}&state=${state}`),
      'jobs?topic=salaries',
      `failures?${QUEUE}&state=retrying`,
      `failures?${QUEUE}&state=deadLetter`,
      'messages?topic=salaries',
      'messages?topic=%25DLQ%25payroll',
      'messages?key=secret-key',
      ...this.ids.flatMap((id) => [`messages?id=${id}`, `message?id=${id}`, `body?id=${id}`]),
      'deadLetters?group=payroll',
      'deadLetter?group=payroll&brokerName=a&offset=0',
      'message?topic=%25DLQ%25payroll&brokerName=a&queueId=0&offset=0',
      'export?group=payroll',
    ];
  }

  /** @returns a function that reads a page as this user, or without a login */
  async viewer(user: string | null): Promise<(path: string) => Promise<string>> {
    const api = `http://127.0.0.1:${this.broker.port + 2}/ui/api`;
    const login = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ user, password: PASSWORD }),
    };
    const cookie =
      user === null ? '' : ((await fetch(`${api}/login`, login)).headers.get('set-cookie')?.split(';')[0] ?? '');
    return async (path) => (await fetch(`${api}/${path}`, { headers: { cookie } })).text();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }
}

async function expectCountsOnly(payroll: Payroll, read: (path: string) => Promise<string>): Promise<void> {
  for (const path of [...payroll.paths, 'overview', 'group?group=payroll', 'topic?topic=salaries'])
    expect(await read(path), path).not.toContain('secret');
  const counts = Object.fromEntries(LISTED_STATES.map((state) => [state, 1]));
  expect(JSON.parse(await read(`jobs?${QUEUE}`))).toMatchObject({ counts, isReadable: false, rows: [] });
  // A search must not tell which texts exist.
  for (const path of ['messages?key=secret-key', 'deadLetters?group=payroll&error=secret'])
    expect(JSON.parse(await read(path)).rows ?? [], path).toEqual([]);
}

describe('with users', PATIENT, () => {
  const payroll = new Payroll();
  beforeAll(() => payroll.start(true), PATIENT.timeout);
  afterAll(() => payroll[Symbol.asyncDispose]());

  async function userWith(
    name: string,
    onTopic: readonly string[],
    onGroup: readonly string[],
  ): ReturnType<Payroll['viewer']> {
    const permissions = [
      { resource: 'Topic:salaries', actions: onTopic },
      { resource: 'Group:payroll', actions: onGroup },
    ];
    await payroll.client.admin().users().create(name, { password: PASSWORD, permissions });
    return payroll.viewer(name);
  }

  test('a user who may read the topic sees its jobs on each page', async () => {
    const read = await userWith('clerk', ['Sub', 'Get'], ['Sub', 'Get']);
    for (const path of payroll.paths) expect(await read(path), path).toContain('secret');
  });

  test.each([
    ['watcher', ['Get', 'List'], ['Get', 'List']],
    ['neighbour', ['Pub', 'Get'], ['Sub', 'Get']],
  ])('%s, with %j on the topic and %j on the group, sees only counts', async (name, onTopic, onGroup) => {
    await expectCountsOnly(payroll, await userWith(name, onTopic, onGroup));
  });
});

test('the admin port without users shows only counts', PATIENT, async () => {
  await using payroll = new Payroll();
  await payroll.start(false);
  await expectCountsOnly(payroll, await payroll.viewer(null));
});
