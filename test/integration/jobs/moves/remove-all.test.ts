import { expect, test } from 'vitest';
import type { GroupPort } from '../../../../src/client/admin/every-group.ts';
import { JobRemoval } from '../../../../src/client/admin/job-removal.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { DAY_MS, inLab } from './lab.ts';

test('removeAll() reports the parcel of an interrupted move', () =>
  inLab(async ({ queue, mortal }) => {
    await queue.add('x', { delayMs: DAY_MS });
    await expect(mortal((op, body) => op === Op.moveJobsIn && 'number' in body && body.number !== 0).move('q', 'b')).rejects.toThrow();

    const { failed } = await queue.removeAll({ all: true });
    expect(failed).toMatchObject([{ brokerName: 'a', error: { message: expect.stringContaining('topic move q --to b') } }]);
  }));

test('removeAll() follows a delayed job that moves meanwhile', () =>
  inLab(async ({ queue, move, port, delayed }) => {
    await queue.add('x', { delayMs: DAY_MS });
    let moved: Promise<unknown> | undefined;
    const askLeader: GroupPort['askLeader'] = async (...request) => {
      moved ??= move('b');
      await moved;
      return port.askLeader(...request);
    };

    expect(await new JobRemoval({ ...port, askLeader, brokerNames: async () => ['a'] }, 5_000, 'q', 'q', { all: true }).run()).toEqual({
      removed: 1,
      running: 0,
      failed: [],
    });
    expect(await delayed()).toEqual([0, 0, 0]);
  }));
