import { describe, expect, test } from 'vitest';
import { TopicAdmin } from '../../../../../src/client/admin/topics/topic-admin.ts';
import { Op, type RequestOp } from '../../../../../src/protocol/operations.ts';
import { fakePort } from '../../../../tools/support/fake-port.ts';

/** The leader of a broker group without topics, which reports these numbers of waiting messages. */
function leader(waiting: {
  readonly timers?: number;
  readonly pending?: number;
  readonly halves?: number;
}): TopicAdmin {
  const answers: Partial<Record<RequestOp, unknown>> = {
    [Op.topicList]: { topics: [] },
    [Op.groupList]: { groups: [] },
    [Op.retentionList]: { retentions: [] },
    [Op.delayList]: { timers: waiting.timers ?? 0, levels: [{ pending: 0 }, { pending: waiting.pending ?? 0 }] },
    [Op.transactionList]: { total: waiting.halves ?? 0, halves: [] },
  };
  return new TopicAdmin(fakePort(['a'], async (_, op) => ({ body: answers[op] ?? {} })));
}

describe('a broker group that is removed', () => {
  test.each([
    [{ timers: 2 }, '2 messages for later'],
    [{ pending: 3 }, '3 messages for later'],
    [{ halves: 1 }, '1 message in open transactions'],
  ])('is not empty while messages wait there: %o', async (waiting, reason) => {
    await expect(leader(waiting).remove('a', false)).rejects.toMatchObject({
      code: 'BAD_REQUEST',
      message: expect.stringContaining(reason),
    });
  });

  test('goes when nothing waits', async () => {
    expect(await leader({}).remove('a', false)).toEqual([]);
  });
});
