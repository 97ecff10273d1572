import { expect, test } from 'vitest';
import { ForeignTopics } from '../../../../../../src/broker/admin/topics/state/foreign-topics.ts';
import { packRecord } from '../../../../../../src/broker/admin/topics/state/topic-records.ts';
import { StateLimits } from '../../../../../../src/broker/limits.ts';
import type { TopicRecord } from '../../../../../../src/routing/records.ts';
import { ORDERS } from '../../../../../tools/support/heard-topics.ts';

const store = (table: ForeignTopics, records: TopicRecord[]) =>
  table.handle({ type: 'foreignTopics', records: records.map(packRecord), ended: [] });

function mirrorOf(table: ForeignTopics): Map<string, TopicRecord> {
  const mirror = new Map<string, TopicRecord>();
  table.listen((name, record) => (record === null ? mirror.delete(name) : mirror.set(name, record)));
  return mirror;
}

test('the listener follows the installation of a snapshot', () => {
  const source = new ForeignTopics();
  const table = new ForeignTopics();
  const mails = { ...ORDERS, name: 'mails', priorities: 3 };
  store(source, [mails]);
  store(table, [ORDERS]);
  const mirror = mirrorOf(table);
  expect([...mirror.values()]).toEqual([ORDERS]);

  table.clear();
  table.unpack(source.pack());
  expect([...mirror.values()]).toEqual([mails]);
});

test('a full table takes changes, but no further topic', () => {
  const table = new ForeignTopics();
  const many = Array.from({ length: StateLimits.maxForeignTopics }, (_, at) => ({ ...ORDERS, name: `topic-${at}` }));
  store(table, [ORDERS, ...many, { ...ORDERS, version: 9 }]);
  expect(table.size).toBe(StateLimits.maxForeignTopics);
  expect(mirrorOf(table).get(ORDERS.name)?.version).toBe(9);
});
