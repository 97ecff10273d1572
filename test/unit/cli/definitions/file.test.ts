import { expect, test } from 'vitest';
import { parseDefinitions } from '../../../../src/cli/definitions/file.ts';

const parse = (text: string | Buffer): Record<string, object[]> =>
  Object.fromEntries(
    parseDefinitions('f.json', Buffer.from(text)).map(({ kind, wanted }) => [kind.section, [...wanted.values()]]),
  );

test('defaults, units and spellings are filled in', () => {
  const text = `\ufeff{\r\n"topics": [{"name": "orders"}],\r\n"retentions": [{"name": "orders", "retentionMs": "2d", "maxBytes": "1GiB"}],
    "users": [{"name": "u", "permissions": [{"resource": "topic:orders", "actions": ["sub", "pub"]}]}]}`;
  expect(() => parse(Buffer.from(text, 'utf16le'))).toThrow('f.json is not UTF-8 text');
  expect(parse(text)).toMatchObject({
    topics: [{ name: 'orders', perm: 'rw', messageType: 'normal' }],
    retentions: [{ retentionMs: 172_800_000, maxBytes: 2 ** 30 }],
    users: [
      {
        type: 'normal',
        enabled: true,
        permissions: [{ resource: 'Topic:orders', actions: ['Pub', 'Sub'], effect: 'Allow' }],
      },
    ],
  });
});

test.each([
  ['{\n"topics": [],\n}', 'f.json line 3'],
  ['[]', 'a JSON object is expected'],
  ['{"topic": []}', 'did you mean topics?'],
  ['{"topics": [{"name": "a"}],\n"topics": []}', 'line 2: topics is also in line 1'],
  ['{"topics": {"orders": {}}}', 'topics must be a list of objects'],
  ['{"topics": [null]}', 'entry 1 of topics: topics must be an object'],
  ['{"topics": [{"name": "a"}, {"name": "a"}]}', 'entry 2 of topics (a): topic a is defined twice'],
  ['{"topics": [{"name": "a", "queue": 2}]}', 'did you mean queues?'],
  ['{"topics": [{"name": "%DLQ%a"}]}', 'is reserved'],
  ['{"retentions": [{"name": "a", "retentionMs": "1h", "maxBytes": "1GB"}]}', 'write 1GiB'],
  ['{"quotas": [{"client": "a", "namespace": "b", "topics": 1}]}', 'give either client or namespace'],
  ['{"users": [{"name": "u", "password": "secret"}]}', 'use passwordFile or passwordVariable'],
  ['{"users": [{"name": "no name"}]}', 'is not a user name'],
])('%s is refused: %s', (text, reason) => {
  expect(() => parse(text)).toThrow(reason);
});

test('one run names all faults', () => {
  expect(() => parse('{"topics": [{}], "users": [{}]}')).toThrow(/entry 1 of topics.*\n.*entry 1 of users/);
});

const scheduleWith = (fields: string): object | undefined =>
  parse(`{"schedules": [{"name": "s", "topic": "t", "everyMs": 6e4, ${fields}}]}`)['schedules']?.[0];

test('the body of a schedule keeps the digits of its numbers', () => {
  expect(scheduleWith('"message": {"body": {"id": 1234567890123456789, "prices": [1.50]}}')).toMatchObject({
    everyMs: 60_000,
    message: { body: '{"id":1234567890123456789,"prices":[1.50]}' },
  });
});

test.each(['2031-03-01T08:00+0100', '2031-03-01 08:00 +01:00', '2031-03-01T08:00:00.000+01:00 (Europe/Berlin)'])(
  'a time is read as in commands: %s',
  (time) => {
    expect(scheduleWith(`"startAt": "${time}"`)).toMatchObject({ startAt: Date.UTC(2031, 2, 1, 7) });
  },
);

test.each(['2031-03-01 08:00', '2031-03-01', 'tomorrow 08:00', 'now', '+3000d'])(
  'a time that depends on the machine or the day is refused: %s',
  (time) => {
    expect(() => scheduleWith(`"startAt": "${time}"`)).toThrow('a time with its zone');
  },
);

test('a duration as a time is not told to add a sign, which would be refused, too', () => {
  expect(() => scheduleWith('"startAt": "2h"')).toThrow(/^(?!.*no sign).*a time with its zone/s);
});
