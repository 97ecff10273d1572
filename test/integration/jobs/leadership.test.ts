import { expect, test } from 'vitest';
import { transferOnce } from '../../../src/client/admin/leadership.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { Op, type RequestBody } from '../../../src/protocol/operations.ts';
import { simulate } from './cluster.ts';

test('a transfer to the best replica moves the leadership once, although its requests are repeated', () =>
  simulate(
    1,
    ['a'],
    async ({ options, sleep }) => {
      const core = openCore(options, 'test');
      const status = async () => (await core.askLeader('a', Op.raftStatus, {})).body;
      const askTwice = async (request: RequestBody<'raftTransfer'>) => {
        await core.askLeader('a', Op.raftTransfer, request);
        await sleep(1_000);
        return core.askLeader('a', Op.raftTransfer, request);
      };

      const before = await status();
      const leader = await transferOnce(askTwice, 0);
      await sleep(1_000);
      expect(await status()).toMatchObject({ term: before.term + 1, leader });
      expect(leader).not.toBe(before.leader);
    },
    {},
    [1, 2, 3],
  ));
