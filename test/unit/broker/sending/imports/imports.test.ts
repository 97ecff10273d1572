import { expect, test } from 'vitest';
import { StateLimits } from '../../../../../src/broker/limits.ts';
import { Imports } from '../../../../../src/broker/sending/imports/state.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { deletedTopic, newTopic } from '../../../../tools/support/topic-requests.ts';

const BEGUN = { startedMs: 2 ** 40, layout: 7, isFinished: false };
const FINISHED = { ...BEGUN, isFinished: true };
const LATER = { ...BEGUN, startedMs: 2 ** 41 };

function ready(): BrokerHarness {
  const broker = new BrokerHarness();
  broker.replica.leadReady();
  for (const topic of ['T', 'U']) broker.ask(broker.session(), Op.topicPut, newTopic(broker, topic));
  return broker;
}

const record = (broker: BrokerHarness, run: typeof BEGUN, more = {}): unknown =>
  broker.ask(broker.session(), Op.importRecord, { topic: 'T', digest: 'd', run, replaces: false, ...more });

test('the first run of an input stays until it is replaced, and belongs to its topic', () => {
  const broker = ready();
  expect([record(broker, BEGUN), record(broker, LATER)]).toEqual([BEGUN, BEGUN]);
  expect([record(broker, LATER, { digest: 'e' }), record(broker, LATER, { topic: 'U' })]).toEqual([LATER, LATER]);
  expect([record(broker, FINISHED, { replaces: true }), record(broker, LATER)]).toEqual([FINISHED, FINISHED]);
});

test('a finished run outlasts a month and a snapshot', () => {
  const broker = ready();
  record(broker, FINISHED);
  broker.sent(broker.session(), 'T', 0, makeBatch({}));
  broker.replica.passTime(31 * 86_400_000);
  record(broker, BEGUN, { topic: 'U' });
  expect(broker.machine.producers.size).toBe(0);

  expect(broker.machine.restore(broker.machine.snapshot())).toBe(true);
  expect(record(broker, LATER)).toEqual(FINISHED);
});

test('a deleted topic leaves no rows', () => {
  const broker = ready();
  record(broker, FINISHED);
  broker.ask(broker.session(), Op.topicPut, deletedTopic(broker, 'T'));
  expect(broker.machine.imports.pack()).toEqual([]);
});

test('a full table drops the row that has not changed for longest', () => {
  const imports = new Imports(ready().machine);
  const put = (digest: number): unknown =>
    imports.handle({ type: 'importRecord', topicId: 1, digest: String(digest), ...FINISHED, replaces: true });
  for (let digest = 0; digest < StateLimits.maxImports; digest++) put(digest);
  put(0);
  put(StateLimits.maxImports);

  const digests = (imports.pack() as string[][]).map(([, digest]) => digest);
  expect([digests.length, digests.includes('0'), digests.includes('1')]).toEqual([StateLimits.maxImports, true, false]);
});
