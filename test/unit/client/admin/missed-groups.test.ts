import { describe, expect, test } from 'vitest';
import { Admin } from '../../../../src/client/admin/admin.ts';
import { Warnings } from '../../../../src/client/callbacks/warnings.ts';
import { BrokerGroups } from '../../../tools/support/broker-groups.ts';

/** Two broker groups with the topic `orders`, the consumer group `billing` and the user `ann`. */
async function cluster(): Promise<{ groups: BrokerGroups; admin: Admin; warnings: string[] }> {
  const groups = new BrokerGroups('a', 'b');
  const warnings: string[] = [];
  const { core } = groups.port({ warnings: new Warnings(groups.clock, { warn: (text) => void warnings.push(text) }) });
  const admin = new Admin(core);
  await admin.createTopic('orders', { queues: 1 });
  await admin.resetOffsets('billing', 'orders', 'first');
  await admin.users().create('ann');
  return { groups, admin, warnings };
}

type Calls = Readonly<Record<string, (admin: Admin) => Promise<unknown>>>;

const CHANGES: Calls = {
  setBacklogPolicy: (admin) => admin.setBacklogPolicy('orders', 'keep'),
  clearDrops: (admin) => admin.clearDrops('billing'),
  setRetention: (admin) => admin.setRetention('orders', { retentionMs: 30 * 86_400_000, maxBytes: 2 ** 30 }),
  removeRetention: (admin) => admin.removeRetention('orders'),
  setQuota: (admin) => admin.setQuota({ client: 'web' }, { bytesPerSecond: 1_000_000 }),
  removeQuota: (admin) => admin.removeQuota({ client: 'web' }),
  resetOffsets: (admin) => admin.resetOffsets('billing', 'orders', 'first'),
  skipAccumulatedMessages: (admin) => admin.skipAccumulatedMessages('billing', 'orders'),
};
/** Lists name the missed groups in their result, and broker groups pass users on to each other. */
const CALLS: Calls = {
  backlogPolicies: (admin) => admin.backlogPolicies(),
  drops: (admin) => admin.drops(),
  retentions: (admin) => admin.retentions(),
  quotas: (admin) => admin.quotas(),
  backlog: (admin) => admin.backlog('billing'),
  topics: (admin) => admin.topics(),
  listTopics: (admin) => admin.listTopics(),
  listGroups: (admin) => admin.listGroups(),
  inspectGroup: (admin) => admin.inspectGroup('billing'),
  groupControls: (admin) => admin.groupControls(),
  listSchedules: (admin) => admin.listSchedules(),
  listDelayed: (admin) => admin.listDelayed(),
  listTransactions: (admin) => admin.listTransactions(),
  queryMessages: (admin) => admin.queryMessages({ topic: 'orders', key: 'k' }),
  'deadLetters().newest': (admin) => admin.deadLetters('billing').newest(),
  'users().list': (admin) => admin.users().list(),
  'users().get': (admin) => admin.users().get('ann'),
  'users().update': (admin) => admin.users().update('ann', { enabled: false }),
};

describe('a call that resolves without some broker groups', () => {
  test.each(Object.entries(CALLS))(
    '%s() is quiet while all answer, and warns of one that it missed',
    async (_, call) => {
      const { groups, admin, warnings } = await cluster();
      await call(admin);
      expect(warnings).toEqual([]);
      groups.away.add('b');
      await call(admin);
      expect(warnings).toEqual([expect.stringMatching(/^ledgermq: .* missed broker group b \(NO_ROUTE: /)]);
    },
  );
});

test.each(Object.entries(CHANGES))(
  '%s() rejects if it misses a broker group, and can be repeated',
  async (_, change) => {
    const { groups, admin, warnings } = await cluster();
    groups.away.add('b');
    await expect(change(admin)).rejects.toThrow('NO_ROUTE: broker group b: ');

    groups.away.clear();
    expect([await change(admin), warnings]).toMatchObject([{ failed: [] }, []]);
  },
);
