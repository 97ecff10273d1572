import { expect, test } from 'vitest';
import type { PopRequest } from '../../../../../../src/protocol/operations/pops.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { tagHash } from '../../../../../../src/protocol/tag-hash.ts';
import { PopBroker } from '../../../../../tools/support/pop-broker.ts';

const tagged = (...tags: string[]): Partial<PopRequest> => ({ tags, tagHashes: tags.map(tagHash) });
const SERVED = expect.objectContaining({ count: 0 });

test.each([
  [tagged('b', 'a'), SERVED],
  [{ ...tagged('c'), group: 'other' }, SERVED],
  [tagged('a'), 'GROUP_MODE_CONFLICT'],
  [tagged('a', 'b', 'c'), 'GROUP_MODE_CONFLICT'],
  [{ filter: 'n > 1' }, 'GROUP_MODE_CONFLICT'],
  [{}, 'GROUP_MODE_CONFLICT'],
])('a pop with %j beside the filter a || b', async (filter, answer) => {
  const broker = new PopBroker();
  const first = broker.session();
  await broker.pop(first, tagged('a', 'b'));
  for (const session of [broker.session(), first]) expect(await broker.pop(session, filter)).toEqual(answer);
});

test.each(['closes', 'dies', 'is silent'])('a filter holds until its last consumer %s', async (how) => {
  const broker = new PopBroker();
  const [first, last, next] = [broker.session(), broker.session(), broker.session()];
  for (const session of [first, last]) await broker.pop(session, tagged('a'));
  broker.kill(first);
  expect(await broker.pop(next)).toBe('GROUP_MODE_CONFLICT');
  expect([...next.details.values()][0]).toContain(
    `the filter "a" (consumer "${last.clientId}"), and this consumer has no filter`,
  );
  if (how === 'closes') broker.ask(last, Op.popEnd, { group: 'g', topic: 'T' });
  else if (how === 'dies') broker.kill(last);
  else broker.pass(30_000);
  expect(await broker.pop(next)).toEqual(SERVED);
  expect(await broker.pop(broker.session(), tagged('a'))).toBe('GROUP_MODE_CONFLICT');
});

test('the only consumer behind a gateway may change its filter', async () => {
  const broker = new PopBroker();
  const gateway = broker.session();
  const pop = (id: string, tag: string) => broker.pop(gateway, { ...tagged(tag), consumer: { kind: 'simple', id } });
  expect([await pop('x', 'a'), await pop('x', 'b'), await pop('y', 'a')]).toEqual([
    SERVED,
    SERVED,
    'GROUP_MODE_CONFLICT',
  ]);
  broker.pass(5_000);
  expect(await pop('y', 'a')).toEqual(SERVED);
});

test.each(['is silent', 'returns and closes'])(
  'at a new leader, a refused consumer waits until the other one %s',
  async (how) => {
    const broker = new PopBroker();
    const [first, next] = [broker.session(), broker.session()];
    const pop = () => broker.pop(next, { ...tagged('b'), wasRefused: true });
    expect(await pop()).toBe('GROUP_MODE_CONFLICT');
    if (how === 'returns and closes') {
      expect(await broker.pop(first, tagged('a'))).toEqual(SERVED);
      broker.ask(first, Op.popEnd, { group: 'g', topic: 'T' });
    }
    broker.pass(how === 'is silent' ? 30_000 : 5_000);
    expect(await pop()).toEqual(SERVED);
  },
);
