import { describe, expect, test, vi } from 'vitest';
import type { GroupLagResponse } from '../../../../../src/protocol/operations/groups.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { consumerLags } from '../../../../../src/server/monitoring/consumer-lag.ts';
import { countingScheduler } from '../../../../tools/support/counting-scheduler.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe('backlog', () => {
  test('of a stopped group includes the queues that were added meanwhile', async () => {
    const broker = BrokerHarness.ready({ T: 2 });
    const session = broker.session();
    broker.ask(session, Op.groupResetOffset, { group: 'g', topic: 'T', queueId: 0, offset: 0 });
    broker.sent(session, 'T', 1, makeBatch({ count: 5 }));
    const ids = [
      broker.request(session, Op.groupLag, { group: 'g', topic: '' }),
      broker.request(session, Op.groupList, {}),
    ];
    await vi.waitFor(() =>
      expect(ids.map((id) => session.answers.get(id))).toMatchObject([
        { queues: [{ lag: 0 }, { lag: 5 }] },
        { groups: [{ lag: 5 }] },
      ]),
    );
  });

  test('lag of each queue in messages, and by the log time of its oldest message that is not committed', async () => {
    const broker = BrokerHarness.ready({ T: 2, U: 1 });
    const session = broker.session();
    const times: number[] = [];
    for (let i = 0; i < 4; i++) {
      broker.replica.passTime(1_000);
      broker.sent(session, 'T', 0, makeBatch({ count: 5, idLow: 10 * i }));
      times.push(broker.machine.logTimeMs);
    }
    broker.sent(session, 'U', 0, makeBatch());
    const member = broker.join(session, 'g', 'm', ['T', 'U']);
    const epoch = member.queues[0]?.epoch as number;
    broker.request(session, Op.offsetCommit, {
      group: 'g',
      member: 'm',
      epoch,
      offsets: [{ topic: 'T', queueId: 0, offset: 12 }],
    });
    broker.clock.advance(100);
    broker.replica.settle();
    broker.replica.passTime(500);
    const ask = async (topic: string): Promise<GroupLagResponse> => {
      const id = broker.request(session, Op.groupLag, { group: 'g', topic });
      for (let i = 0; i < 5; i++) await tick();
      return session.answers.get(id) as GroupLagResponse;
    };
    const { logTimeMs, queues } = await ask('T');
    expect(logTimeMs).toBe((times[3] as number) + 500);
    expect(
      queues.map(({ queueId, committedOffset, maxOffset, lag, oldestTimeMs }) => [
        queueId,
        committedOffset,
        maxOffset,
        lag,
        oldestTimeMs,
      ]),
    ).toEqual([
      // Offset 12 lies in the third batch.
      [0, 12, 20, 8, times[2]],
      [1, -1, 0, 0, -1],
    ]);
    expect((await ask('')).queues.map(({ topic }) => topic)).toEqual(['T', 'T', 'U']);
    const id = broker.request(session, Op.groupLag, { group: 'nobody', topic: '' });
    expect(session.answers.get(id)).toBe('GROUP_NOT_FOUND');
    // The scraped metrics report the same backlog.
    expect(await consumerLags(broker.machine, countingScheduler(broker.clock), 0)).toMatchObject([
      { group: 'g', topic: 'T', messages: 8, oldestTimeMs: times[2] },
      { group: 'g', topic: 'U', messages: 1, oldestTimeMs: times[3] },
    ]);
  });

  test('a scrape of many groups gives way between them: heartbeats come in between', async () => {
    const broker = BrokerHarness.ready({ T: 1 });
    const session = broker.session();
    const groups = Array.from({ length: 20 }, (_, i) => `g${String(i).padStart(2, '0')}`);
    for (const group of groups) broker.join(session, group, 'm', ['T']);
    const scheduler = countingScheduler({ defer: setImmediate }, 4);
    const pause = vi.spyOn(scheduler, 'pause');
    expect((await consumerLags(broker.machine, scheduler, 0)).map(({ group }) => group)).toEqual(groups);
    expect(pause.mock.calls.length).toBeGreaterThanOrEqual(5);
  });
});
