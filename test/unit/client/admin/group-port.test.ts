import { describe, expect, test } from 'vitest';
import { briefBeyond } from '../../../../src/client/admin/group-port.ts';
import { type ErrorCode, LedgerError } from '../../../../src/protocol/errors.ts';
import { Op, type RequestBody } from '../../../../src/protocol/operations.ts';
import { fakePort } from '../../../tools/support/fake-port.ts';

/** Each broker group answers with its name, never, or with an error. */
const portOf = (groups: Record<string, ErrorCode | 'answers' | 'hangs'>) =>
  fakePort(Object.keys(groups), async (brokerName) => {
    const how = groups[brokerName] ?? 'NO_ROUTE';
    if (how === 'hangs') return new Promise(() => {});
    if (how === 'answers') return { body: brokerName };
    throw new LedgerError(how);
  });

describe('all()', () => {
  const absent = 'GROUP_NOT_FOUND';

  test('sorts answers and failures, and leaves out the broker groups that have nothing', async () => {
    const port = portOf({ e: 'BUSY', d: 'answers', c: absent, b: 'NO_ROUTE', a: 'answers' });
    expect(await port.all(Op.ping, {}, { absent })).toMatchObject({
      answers: [{ body: 'a' }, { body: 'd' }],
      done: ['a', 'd'],
      failed: [{ brokerName: 'b' }, { brokerName: 'e' }],
    });
  });

  test.each([
    ['all', { a: 'hangs', b: 'BUSY' }, 'BUSY'],
    ['all', { a: absent, b: absent }, absent],
    ['one', { a: absent, b: 'BUSY' }, 'BUSY'],
    ['one', { a: absent, b: absent }, absent],
    [undefined, { a: 'hangs', b: 'BAD_REQUEST' }, 'BAD_REQUEST'],
  ] as const)('that needs %s of %o throws %s', async (needs, groups, code) => {
    const asked = portOf(groups).all(Op.ping, {}, { needs, absent, fatal: ['BAD_REQUEST'] });
    await expect(asked).rejects.toMatchObject({ code });
  });

  test.each([
    ['all', { a: absent, b: 'answers' }, ['b']],
    ['one', { a: 'BUSY', b: 'answers' }, ['b']],
    [undefined, { a: 'BUSY', b: absent }, []],
  ] as const)('that needs %s of %o resolves', async (needs, groups, done) => {
    expect(await portOf(groups).all(Op.ping, {}, { needs, absent })).toMatchObject({ done });
  });
});

test('within(), only() and through() keep what the others have set, and leave their port as it is', async () => {
  const port = fakePort(['a', 'b', 'c'], async (brokerName, _op, _body, timeoutMs) => ({
    body: `${brokerName} ${timeoutMs}`,
  }));
  const waitsOf = async (asked: typeof port) => (await asked.all(Op.ping, {})).answers.map(({ body }) => body);
  const brief = briefBeyond(['a']);

  expect(await waitsOf(port.within(7_000).only(['a', 'b']).through(brief))).toEqual(['a 7000', 'b 2000']);
  expect(await waitsOf(port.through(brief).only(['a', 'b']).within(7_000))).toEqual(['a 7000', 'b 2000']);
  expect(await waitsOf(port)).toEqual(['a 15000', 'b 15000', 'c 15000']);
});

test('rows() repeats the first request from the end of each page', async () => {
  const names = ['p', 'q', 'r', 's', 't'];
  const requests: object[] = [];
  const port = fakePort(['a'], async (_brokerName, _op, body) => {
    requests.push(body);
    const left = names.filter((name) => name > (body as RequestBody<'groupControls'>).after);
    return { body: { groups: left.slice(0, 2).map((group) => ({ group })), hasMore: left.length > 2 } };
  });

  const rows = await port.rows('a', Op.groupControls, { group: '', after: '' }, ({ groups }) => groups);
  expect(rows.map(({ group }) => group)).toEqual(names);
  expect(requests).toEqual(['', 'q', 's'].map((after) => ({ group: '', after })));
});
