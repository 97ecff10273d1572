import { afterAll, beforeAll, expect, test } from 'vitest';
import { openCore } from '../../../../src/client/open-core.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';

let broker: TestBroker;
let client: LedgerClient;
beforeAll(async () => {
  broker = await startTestBroker({ topics: { orders: 1 } });
  client = new LedgerClient({ endpoints: broker.endpoint });
  await client.producer().sendBatch(Array.from({ length: 5 }, () => ({ topic: 'orders', body: 'x' })));
});
afterAll(async () => {
  await client.close();
  await broker.stop();
});

const run = (line: string): Promise<Ran> => cli([...line.split(' '), '--endpoint', broker.endpoint]);
const lagOf = async (group: string): Promise<number> => (await client.admin().backlog(group)).lag;

test('a reset says “up to” behind a hanging handler, and group skip --offset repeats nothing', async () => {
  const got: number[] = [];
  const handler = ({ offset }: { readonly offset: number }): Promise<void> | undefined => {
    got.push(offset);
    return offset === 0 ? new Promise(() => {}) : undefined;
  };
  await client.consumer({ group: 'billing', topic: 'orders', consumeFromWhere: 'first', handler }).start();
  await expect.poll(() => got.length).toBe(5);

  const reset = await run('group reset-offset billing --topic orders --queue 0 --offset 2 --dry-run');
  expect(reset.stdout).toContain('up to 3 messages would be repeated, up to 2 would be skipped\n');

  const skip = 'group skip billing --topic orders --queue 0 --offset';
  expect(await run(`${skip} 1`)).toMatchObject({ exit: 1, stderr: expect.stringContaining('not the next one') });
  expect((await run(`${skip} 0 --dry-run`)).stdout).toContain('would skip');
  expect(await lagOf('billing')).toBe(5);

  expect((await run(`${skip} 0`)).stdout).toBe(
    'billing skips the message at offset 0 of orders a/0; this repeats no other\n',
  );
  expect([await lagOf('billing'), got]).toEqual([0, [0, 1, 2, 3, 4]]);
});

test.each(['sticky', 'byClients'] as const)('a member that cannot skip needs --force: %s', async (strategy) => {
  const core = openCore({ endpoints: broker.endpoint }, 'an older client');
  await client.admin().resetOffsets(strategy, 'orders', 'first');
  const member = { group: strategy, member: 'old', topics: ['orders'], strategy, sessionTimeoutMs: 60_000 };
  await core.askLeader('a', Op.groupJoin, { ...member, ...(strategy === 'byClients' && { address: '10.0.0.1:1' }) });

  const skip = `group skip ${strategy} --topic orders --queue 0 --offset 0`;
  expect(await run(skip)).toMatchObject({ exit: 2, stderr: expect.stringContaining('up to 4 later messages') });
  expect(await lagOf(strategy)).toBe(5);
  expect((await run(`${skip} --force`)).stdout).toContain('repeats up to 4 later messages');
  expect(await lagOf(strategy)).toBe(4);
  core.close();
});

test('group skip --offset needs a queue', async () => {
  expect((await run('group skip billing --topic orders --offset 0')).stderr).toContain('--offset needs --queue');
});
