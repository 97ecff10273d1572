import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LedgerClient, NonRetryableError, type ReceivedMessage } from '../../../src/index.ts';
import { SecureBroker } from '../reader/secure-broker.ts';

const WAIT = { timeout: 30_000, interval: 20 };
const SLOW = { timeout: 120_000 };
const HOUR_MS = 3_600_000;

let broker: SecureBroker;
beforeAll(async () => {
  broker = await SecureBroker.start();
}, SLOW.timeout);
afterAll(() => broker.stop());

describe('one job, with users and TLS', SLOW, () => {
  test.each(['consumer', 'popConsumer'] as const)(
    '%s: a retry, a dead letter, and its replay for one group',
    async (kind) => {
      const { client } = broker;
      const [admin, topic] = [client.admin(), kind];
      const [failing, healthy, patient] = [`${kind}-failing`, `${kind}-healthy`, `${kind}-patient`];
      const seen: string[] = [];
      const handlers = {
        [failing]: (message: ReceivedMessage) =>
          message.tag === 'bad' ? Promise.reject(new NonRetryableError('no price')) : undefined,
        [healthy]: (message: ReceivedMessage) => void seen.push(message.tag ?? ''),
        [patient]: () => Promise.reject(new Error('later')),
      };
      await admin.createTopic(topic, { queues: 1 });
      await admin.setGroupSettings(patient, { retryDelaysMs: [HOUR_MS] });
      for (const [group, handler] of Object.entries(handlers))
        await client[kind]({ group, topic, handler, onError: () => {} }).start();
      const { msgId } = await client.producer().send({ topic, body: 'x', tag: 'bad', delayMs: 1 });
      const states = async () => (await admin.jobStates(topic, msgId))?.groups;
      await expect.poll(states, WAIT).toMatchObject([
        {
          group: failing,
          state: 'deadLetter',
          reason: expect.stringContaining('no price'),
          letter: { offset: 0, replays: 0 },
        },
        { group: healthy, state: 'finished' },
        { group: patient, state: 'retrying', dueAtMs: expect.any(Number) },
      ]);
      expect((await broker.cli('message', 'status', msgId)).stdout).toMatch(
        /failing .*dead letter +after 1 attempt.*no price/,
      );

      await admin.deadLetters(failing).replayAll();
      await expect
        .poll(() => admin.jobState(failing, topic, msgId), WAIT)
        .toMatchObject({ state: 'deadLetter', letter: { offset: 1 } });
      await broker.cli('dlq', 'replay', failing, msgId, '--set-tag', 'corrected');
      await expect.poll(() => admin.jobState(failing, topic, msgId), WAIT).toMatchObject({ state: 'finished' });
      await client.producer().send({ topic, body: 'x', tag: 'last' });
      await expect.poll(() => seen, WAIT).toEqual(['bad', 'last']);
      expect(await admin.removeJob(patient, topic, msgId).catch(({ code }) => code)).toBe(
        kind === 'consumer' ? 'GROUP_MODE_CONFLICT' : true,
      );
    },
  );

  test('the command line sends a unique job, shows it and removes it', async () => {
    await broker.client.admin().createTopic('typed');
    const key = ['--dedup-key', 'order 4711'];
    const send = (...flags: string[]) =>
      broker.cli('send', 'typed', '--body', 'x', ...key, '--dedup-until-finished-by', 'g', ...flags);
    const isDuplicate = async () =>
      JSON.parse((await send('--dedup-window', '3h', '--delay-level', '18', '--json')).stdout).duplicate;
    const job = (...words: string[]) => broker.cli('message', ...words, '--topic', 'typed', '--group', 'g');
    expect(await send()).toMatchObject({ exit: 2, stderr: expect.stringContaining('needs --dedup-window') });
    expect([await isDuplicate(), await isDuplicate()]).toEqual([false, true]);
    expect((await job('status', ...key)).stdout).toMatch(/g +delayed +due 2/);
    expect((await job('remove', ...key)).exit).toBe(0);
    expect(JSON.parse((await job('status', ...key, '--json')).stdout).groups).toEqual([
      { group: 'g', state: 'removed' },
    ]);
    expect(await isDuplicate()).toBe(false);
    expect((await job('remove', '--dedup-key', 'other')).exit).toBe(1);
    expect(await job('remove', 'order-1')).toMatchObject({
      exit: 2,
      stderr: expect.stringContaining('use --dedup-key'),
    });
  });

  test('the command line lists retries and starts them, and only a reader of the topic sees their errors', async () => {
    const hooks = broker.client.jobs('hooks');
    const place = ['hooks', '--topic', 'hooks'];
    await broker.client.admin().createTopic('hooks');
    await broker.client.admin().setGroupSettings('hooks', { retryDelaysMs: [HOUR_MS] });
    const worker = await hooks.work((job) => Promise.reject(new Error(`503 \u001b[2J${job.text()}`)), {
      onError: () => {},
    });
    const [{ msgId }, later] = [
      await hooks.add('eu', { keys: ['o-1'] }),
      await hooks.add('x', { delayMs: HOUR_MS }),
      await hooks.add('us'),
    ];
    await expect.poll(() => hooks.counts(), WAIT).toMatchObject({ retrying: 2 });
    await worker.close();
    expect((await broker.cli('group', 'jobs', ...place)).stdout).toMatch(/retrying +2\ndelayed +1/);
    const { stdout } = await broker.cli('group', 'jobs', ...place, '--state', 'retrying', '--error', 'EU');
    expect(stdout.split('\n')).toEqual([
      expect.any(String),
      expect.stringMatching(`^${msgId} .* o-1 +eu +Error: 503 \\\\.*eu$`),
      '',
    ]);
    expect((await broker.cli('message', 'status', msgId)).stdout).toMatch(/waiting for a retry .*Error: 503/);
    expect((await broker.cli('message', 'list', 'hooks')).stdout).toMatch(/o-1 .*hooks: waiting for a retry/);
    expect((await broker.cli('group', 'jobs', ...place, '--state', 'in-progress')).exit).toBe(0);
    expect((await broker.cli('group', 'jobs', ...place, '--state', 'waiting', '--cursor', 'x')).exit).toBe(2);

    const credentials = { user: 'sender', password: 'a long password' };
    const permissions = [
      { resource: 'Topic:hooks', actions: ['Pub'] },
      { resource: 'Group:hooks', actions: ['Get'] },
    ] as const;
    await broker.client.admin().users().create('sender', { password: credentials.password, permissions });
    const endpoints = `wss://127.0.0.1:${broker.broker.port}`;
    await using sender = new LedgerClient({ endpoints, tls: { ca: broker.path('ca.pem') }, credentials });
    expect(await sender.jobs('hooks').state(msgId)).toEqual({
      group: 'hooks',
      state: 'retrying',
      attempts: 1,
      dueAtMs: expect.any(Number),
    });
    await expect(sender.jobs('hooks').list({ state: 'retrying' })).rejects.toMatchObject({ code: 'NO_PERMISSION' });

    const run = async () => (await broker.cli('message', 'run', later.msgId, '--group', ...place)).exit;
    expect(await run()).toBe(0);
    await expect.poll(() => hooks.state(later.msgId), WAIT).toMatchObject({ state: 'waiting' });
    expect(await run(), 'a waiting job goes next').toBe(0);
    await hooks.remove(later.msgId);
    expect(await run()).toBe(1);
    expect(JSON.parse((await broker.cli('group', 'retry', ...place, '--json')).stdout)).toMatchObject({ started: 2 });
  });

  test('a user sees only its own groups, and mistakes are explained', async () => {
    const [admin, topic] = [broker.client.admin(), 'shared'];
    await admin.createTopic(topic);
    for (const group of ['mine', 'theirs']) await admin.resetOffsets(group, topic, 'first');
    const credentials = { user: 'shop', password: 'a long password' };
    await admin.users().create('shop', {
      password: credentials.password,
      permissions: [
        { resource: 'Topic:shared', actions: ['Pub'] },
        { resource: 'Group:mine', actions: ['Get'] },
      ],
    });
    await using shop = new LedgerClient({
      endpoints: `wss://127.0.0.1:${broker.broker.port}`,
      tls: { ca: broker.path('ca.pem') },
      credentials,
    });
    const { msgId } = await shop.producer().send({ topic, body: 'x' });
    expect((await shop.admin().jobStates(topic, msgId))?.groups).toEqual([
      { group: 'mine', state: 'waiting', before: 0 },
    ]);
    await expect(shop.admin().jobState('theirs', topic, msgId)).rejects.toMatchObject({ code: 'NO_PERMISSION' });
    await expect(admin.jobState('mine', topic, 'order-1')).rejects.toThrow('{ dedupKey }');
    await expect(admin.jobState('mine', 'missing', msgId)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    await expect(
      shop.producer().send({ topic, body: 'x', dedupKey: 'k', dedupUntilFinishedBy: 'mine' }),
    ).rejects.toThrow('dedupWindowMs');
  });
});
