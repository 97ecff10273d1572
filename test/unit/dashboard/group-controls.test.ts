import { describe, expect, test } from 'vitest';
import type { GroupControls } from '../../../src/client/admin/group-controls-types.ts';
import { answerAction, answerPage } from '../../../src/dashboard/answers/dispatch.ts';
import type { GroupPage } from '../../../src/dashboard/api/groups.ts';
import { Query } from '../../../src/dashboard/rows.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { delaysMsOf, durationMsOf, rateOf } from '../../../src/dashboard/texts/control-input.ts';
import { controlsCause, delaysText, rateText } from '../../../src/dashboard/texts/control-texts.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { FakeCluster } from '../../tools/support/dashboard/fake-cluster.ts';

/** Two broker groups, and a group with a backlog. */
async function behind() {
  const cluster = new FakeCluster();
  await cluster.withTopic('orders');
  await cluster.commit('billing', 'orders', 'a', 0, 7);
  const sources = sourcesOf(cluster.port());
  return {
    cluster,
    act: (act: string, fields: object = {}) => answerAction(sources, { act, group: 'billing', ...fields }),
    page: async () =>
      (await answerPage(sources, 'group', new Query(new URLSearchParams({ group: 'billing' })))) as GroupPage,
  };
}

describe("the controls on a group's page", () => {
  test('a pause is the cause of the backlog until the group is resumed', async () => {
    const { act, page } = await behind();
    await act('pauseGroup', { forMs: 600_000 });
    expect((await page()).cause).toMatch(/^The group is paused for another 10m\. /);
    await act('resumeGroup');
    expect(await page()).toMatchObject({ controls: null, cause: expect.not.stringContaining('paused') });
  });

  test('a limit is divided among the broker groups, and shown whole', async () => {
    const { cluster, act, page } = await behind();
    await expect(act('limitGroup', { topic: 'orders', limit: { concurrency: 1 } })).rejects.toThrow('at least 2');
    const limit = { messages: 5, perMs: 60_000, concurrency: 3 };
    await act('limitGroup', { topic: 'orders', limit });
    expect((await page()).controls).toMatchObject({ limits: [{ topic: 'orders', ...limit }], isUneven: false });
    const { body } = await cluster.groups.port().askLeader('b', Op.groupControls, { group: 'billing', after: '' });
    expect(body.groups[0]?.limits).toMatchObject([{ part: 1, parts: 2 }]);
    await act('limitGroup', { topic: 'orders' });
    expect((await page()).controls).toBeNull();
  });

  test('a change that a broker group has missed fails, and shows until it is repeated', async () => {
    const { cluster, act, page } = await behind();
    const settings = { maxAttempts: 3 };
    cluster.groups.away.add('b');
    await expect(act('setGroupSettings', { settings })).rejects.toThrow(/broker group b: .* in effect at a/);
    cluster.groups.away.delete('b');
    expect((await page()).controls).toMatchObject({ settings, isUneven: true });
    await act('setGroupSettings', { settings });
    expect((await page()).controls).toMatchObject({ settings, isUneven: false });
  });

  test('a limit is the cause only if it is reached and messages wait', () => {
    const causeOf = (reached: 'rate' | 'concurrency' | null, lag: number): string | null => {
      const limits = [{ topic: 'orders', messages: 100, perMs: 60_000, concurrency: 5, inProgress: 5, reached }];
      return (
        controlsCause(
          { group: 'g', settings: {}, pause: null, limits, isUneven: false } satisfies GroupControls,
          () => lag,
        )?.text ?? null
      );
    };
    expect(causeOf('rate', 6)).toContain('a rate of 100/m on orders');
    expect(causeOf('concurrency', 6)).toContain('5 messages at once on orders');
    expect([causeOf('concurrency', 5), causeOf(null, 900)]).toEqual([null, null]);
  });
});

describe('typed controls', () => {
  test.each([
    ['100', 100, 1_000],
    ['100/s', 100, 1_000],
    [' 600 / min ', 600, 60_000],
    ['5 per 10s', 5, 10_000],
    ['1/1.5h', 1, 5_400_000],
  ])('the rate %j', (text, messages, perMs) => {
    expect(rateOf(text)).toEqual({ messages, perMs });
    expect(rateOf(rateText({ messages, perMs }))).toEqual({ messages, perMs });
  });

  test.each(['0,1s,10s,1m', '0ms 1s 10s 1m', '0, 1 s, 10 s, 1 min'])('the delays %j', (text) => {
    expect(delaysMsOf(text)).toEqual([0, 1_000, 10_000, 60_000]);
    expect(delaysText(delaysMsOf(text) ?? [])).toBe('0ms,1s,10s,1m');
  });

  test('a time without a unit, and other text, is refused', () => {
    const read = [
      durationMsOf('30'),
      delaysMsOf('1s,,2s'),
      delaysMsOf('1000,2000'),
      rateOf('1.5/s'),
      rateOf('5/10'),
      rateOf('5/M'),
      rateOf(''),
    ];
    expect(read).toEqual(read.map(() => null));
  });
});
