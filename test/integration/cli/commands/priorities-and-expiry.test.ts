import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { SecureBroker } from '../../reader/secure-broker.ts';

const SLOW = { timeout: 120_000 };
const HOUR_MS = 3_600_000;
let broker: SecureBroker;
let urgentId = '';

async function output(...args: string[]): Promise<string> {
  const { exit, stdout, stderr } = await broker.cli(...args);
  expect(exit, stderr).toBe(0);
  return stdout;
}

function saved(name: string, content: string): string {
  writeFileSync(broker.path(name), content);
  return broker.path(name);
}

beforeAll(async () => {
  broker = await SecureBroker.start();
  await output('topic', 'create', 'mails', '--priorities', '4');
  urgentId = JSON.parse(
    await output('send', 'mails', '--body', 'urgent', '--priority', '3', '--ttl', '1h', '--json'),
  ).msgId;
  await output('send', 'mails', '--body', 'old', '--expires-at', 'now-1h');
}, SLOW.timeout);
afterAll(() => broker.stop());

test('topic describe and message get show them', SLOW, async () => {
  expect(await output('topic', 'describe', 'mails')).toMatch(/mails: 4 priorities.*\n\s*group\s+priority/i);
  expect(await output('message', 'get', urgentId)).toMatch(/expires +\d{4}-.*\npriority +3/);
  const { expiresAtMs, storeTimeMs, queueId } = JSON.parse(await output('message', 'get', urgentId, '--json'));
  expect([Math.round((expiresAtMs - storeTimeMs) / HOUR_MS), queueId]).toEqual([1, 3]);
});

test('topic create accepts an existing topic unless a given option differs', SLOW, async () => {
  await output('topic', 'create', 'mails');
  expect((await broker.cli('topic', 'create', 'mails', '--queues', '8')).stderr).toContain('4 queues');
});

test('with --delay, the time to live begins when the message is due', SLOW, async () => {
  await output('topic', 'create', 'later');
  const { msgId, offset } = JSON.parse(
    await output('send', 'later', '--body', 'x', '--delay', '2h', '--ttl', '1h', '--json'),
  );
  const { expiresAtMs, bornTimeMs } = JSON.parse(await output('message', 'get', msgId, '--json'));
  expect([offset, Math.round((expiresAtMs - bornTimeMs) / HOUR_MS)]).toEqual([null, 3]);
});

test.each([
  [['send', 'mails', '--body', 'x', '--delay', '60'], /a duration with a unit/],
  [['send', 'mails', '--body', 'x', '--delay', '1m', '--deliver-at', '+1m'], /only one of --delay/],
  [['send', 'mails', '--body', 'x', '--ttl', '60'], /a duration with a unit/],
  [
    ['send', 'mails', '--body', 'x', '--ttl', '1m', '--delay-level', '2'],
    /--ttl cannot be combined with --delay-level/,
  ],
  [['send', 'mails', '--body', 'x', '--priority', '4'], /priorities 0 to 3, not 4/],
  [['topic', 'create', 'other', '--priorities', '4', '--queues', '8'], /--priorities.*--queues/],
])('%j is refused', SLOW, async (args, reason) => {
  const { exit, stderr } = await broker.cli(...args);
  expect([exit > 0, stderr]).toEqual([true, expect.stringMatching(reason)]);
});

test('export, import and a replay from the log keep both, also for expired messages', SLOW, async () => {
  const fieldsOf = async (topic: string): Promise<unknown[]> =>
    (await broker.exported(topic)).map(({ body, priority, expiresAtMs, queueId }) => ({
      body,
      priority,
      expiresAtMs,
      queueId,
    }));
  const lines = (await broker.exported('mails')).map(({ brokerName: _, queueId: __, ...line }) => JSON.stringify(line));
  expect(lines).toHaveLength(2);
  await output('topic', 'create', 'copy', '--priorities', '5');
  await output('message', 'import', 'copy', saved('mails.jsonl', lines.join('\n')));
  expect(await fieldsOf('copy')).toEqual(await fieldsOf('mails'));
  expect(
    (await broker.cli('message', 'import', 'copy', saved('high.jsonl', '{"body":"x","priority":5}'))).stderr,
  ).toMatch(/0 to 4, not 5/);

  await output(
    'archive',
    'replay',
    'mails',
    '--from',
    broker.path('data'),
    '--progress-file',
    broker.path('progress'),
    '--into',
    'revived',
    '--create',
  );
  expect(await broker.client.admin().topics(['revived'])).toMatchObject([{ priorities: 4 }]);
  expect(await fieldsOf('revived')).toEqual(await fieldsOf('mails'));
});

test('definitions have the priorities, create them, and cannot change them', SLOW, async () => {
  const file = (priorities?: number): string =>
    saved('topics.json', JSON.stringify({ topics: [{ name: 'defined', priorities }] }));
  await output('definitions', 'apply', file(3));
  await output('definitions', 'apply', file(3));
  const { topics } = JSON.parse(await output('definitions', 'export'));
  expect(topics).toContainEqual(expect.objectContaining({ name: 'defined', queues: 3, priorities: 3 }));
  for (const other of [4, undefined])
    expect((await broker.cli('definitions', 'apply', file(other))).stderr).toMatch(/exists with 3 priorities/);
});
