import { expect, test } from 'vitest';
import { Op } from '../../../../../src/protocol/operations.ts';
import { DerivedStores } from '../../../../../src/server/storage/derived-files.ts';
import { DAY, FilledLog, idOf } from '../../../../tools/support/broker/filled-log.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { tempDisk } from '../../../../tools/support/temp-disk.ts';

/**
 * Seen: a search by message id did not find a stored message. Its topic has an extended retention, so 64 messages of
 * one producer, each in its own batch, had been copied to the log's end, but the originals were not deleted yet. The
 * search checked only the newest 64 positions of that block of ids. All were copies, which stay hidden until the
 * originals are deleted.
 */
test('every place of an id is found, however often its neighbours were copied', async () => {
  const { disk, directory } = tempDisk();
  const stores = await DerivedStores.open(disk, directory, () => undefined);
  const idHigh = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
  const COPIES = 4;
  for (let copy = 0; copy < COPIES; copy++)
    for (let low = 0; low < 64; low++) stores.putIds(idHigh, low, 1, 1_000 * (64 * copy + low), 1_000);
  const found = await stores.findId(idHigh, 7);
  expect(found).toHaveLength(64 * COPIES);
  for (let copy = 0; copy < COPIES; copy++) expect(found).toContain(1_000 * (64 * copy + 7));
  await stores.close();
});

/** Delays the result of the first index look-up until `days` more have passed. */
function slowIndex(
  log: FilledLog,
  name: 'findId' | 'findKey',
): {
  passed: (days: number) => Promise<void>;
  comeBack: () => void;
  looks: () => number;
} {
  const { ids } = log.broker;
  const find = ids[name].bind(ids) as (...parameters: unknown[]) => unknown;
  const read = Promise.withResolvers<void>();
  let looks = 0;
  Object.assign(ids, {
    [name]: async (...parameters: unknown[]) => {
      const found = find(...parameters);
      if (looks++ === 0) await read.promise;
      return found;
    },
  });
  const passed = async (days: number): Promise<void> => {
    await log.fill(days);
    read.resolve();
    await log.settle();
  };
  return { passed, comeBack: () => read.resolve(), looks: () => looks };
}

function shelf(): FilledLog {
  const log = new FilledLog();
  log.command({ type: 'retentionSet', name: 'T', retentionMs: 20 * DAY, maxBytes: 1_000_000 });
  return log;
}

test('what is copied and trimmed away while an index is read is found where the copy lies', async () => {
  const log = shelf();
  log.broker.sent(log.session, 'T', 0, makeBatch({ idLow: 5, count: 1, bodyBytes: 300 }));
  await log.fill(1);
  const { passed, looks } = slowIndex(log, 'findId');
  const start = log.start;
  const asked = log.broker.request(log.session, Op.messageGet, { id: idOf(5), topic: '', queueId: 0, offset: 0 });
  await passed(6);
  expect(log.session.answers.get(asked)).toMatchObject({ topic: 'T', queueId: 0, baseOffset: 0, messageIndex: 0 });
  expect(looks()).toBe(2);
  expect(log.start).toBeGreaterThan(start);
});

test('so it is for a search by key', async () => {
  const log = shelf();
  log.broker.sent(log.session, 'T', 0, makeBatch({ idLow: 5, count: 1, bodyBytes: 300, keys: [['order-7']] }));
  await log.fill(1);
  const { passed, looks } = slowIndex(log, 'findKey');
  const range = { fromTimeMs: 0, toTimeMs: Number.MAX_SAFE_INTEGER };
  const asked = log.broker.request(log.session, Op.messageQuery, { topic: 'T', key: 'order-7', ...range, max: 10 });
  await passed(6);
  expect(log.session.answers.get(asked)).toMatchObject({
    found: [{ queueId: 0, baseOffset: 0, messageIndexes: [0] }],
    next: null,
  });
  expect(looks()).toBe(2);
});

test('what waits is cancelled, though it is relocated while an index is read', async () => {
  const log = new FilledLog();
  log.send({ delayMs: 20 * DAY }, { idLow: 5, bodyBytes: 300 });
  await log.fill(1);
  const { passed, looks } = slowIndex(log, 'findId');
  const asked = log.broker.request(log.session, Op.delayCancel, { topic: 'T', id: idOf(5) });
  await passed(6);
  expect(log.session.answers.get(asked)).toEqual({});
  expect(looks()).toBe(2);
  await log.fill(16);
  expect(log.delivered()).toBe(0);
});

test('so it is while it waits at the head and the trim has not come yet', async () => {
  const log = new FilledLog();
  log.send({ delayMs: 20 * DAY }, { idLow: 5, bodyBytes: 300 });
  await log.fill(1);
  const { comeBack, looks } = slowIndex(log, 'findId');
  const { wheel } = log.broker.machine.timers;
  const markRelocated = wheel.markRelocated.bind(wheel);
  let startThen = -1;
  wheel.markRelocated = (dueMs, position) => {
    markRelocated(dueMs, position);
    if (startThen < 0) startThen = log.start;
    comeBack();
  };
  const start = log.start;
  const asked = log.broker.request(log.session, Op.delayCancel, { topic: 'T', id: idOf(5) });
  await log.fill(6);
  expect(startThen).toBe(start);
  expect(log.session.answers.get(asked)).toEqual({});
  expect(looks()).toBe(2);
});
