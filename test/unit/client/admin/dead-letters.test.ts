import { describe, expect, test } from 'vitest';
import { DeadLetters, type NewestDeadLetters } from '../../../../src/client/admin/dead-letters.ts';
import { Warnings } from '../../../../src/client/callbacks/warnings.ts';
import type { ClientCore, LeaderRequestOptions } from '../../../../src/client/client-core.ts';
import { ERRORS, LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { batchFirstSequence, batchProducerEpoch, batchProducerId } from '../../../../src/protocol/record-batch.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { SeededRandom } from '../../../tools/support/scripted-broker.ts';

const HIGH = '0102030405060708';
const idOf = (low: number): string => HIGH + low.toString(16).toUpperCase().padStart(16, '0');

/**
 * Broker groups with dead letters of these ids, starting at offset `from`: older ones were deleted. Three to a pull.
 */
function deadLettersAt(
  groups: Readonly<Record<string, { readonly from: number; readonly ids: readonly number[] } | 'down'>>,
  deletedAfterPull = 0,
): DeadLetters {
  const askLeader = async (brokerName: string, op: number, request: { offset: number; from: number; to: number }) => {
    const group = groups[brokerName];
    if (group === 'down') throw new LedgerError('NO_ROUTE');
    if (group === undefined || group.ids.length === 0) throw new LedgerError('TOPIC_NOT_FOUND');
    const { from, ids } = group;
    const end = from + ids.length;
    if (op === Op.queueRange) return { body: { minOffset: from, maxOffset: end, timeOffset: from } };
    if (op === Op.deadLetterMarks && deletedAfterPull > 0)
      return { body: { marks: [], deletedBefore: from + deletedAfterPull } };
    if (op === Op.deadLetterMarks) return { body: { marks: [{ offset: from, replays: 2, lastReplayMs: 9 }] } };
    const offset = Math.max(request.offset, from);
    const raws = ids.slice(offset - from, offset - from + 3).map((idLow) => makeBatch({ idLow }));
    const batches = raws.map((raw, i) => ({
      baseOffset: offset + i,
      logTimeMs: 1_000 + offset + i,
      position: 0,
      sizeBytes: raw.length,
      reference: { messageIndex: 0, attempts: 4, originTopic: 'orders', originQueueId: 1, originOffset: 70 + i },
    }));
    return {
      body: { minOffset: from, maxOffset: end, nextOffset: offset + raws.length, batches },
      raw: new Uint8Array(Buffer.concat(raws)),
    };
  };
  const router = { findBrokerNames: async () => ['a', 'b', 'c'].filter((brokerName) => brokerName in groups) };
  const warnings = new Warnings(new ManualClock(), false);
  return new DeadLetters(
    { io: { random: new SeededRandom() }, router, askLeader, warnings } as unknown as ClientCore,
    'g',
  );
}

/**
 * A broker group in which all letters but the first and the last are a gap.
 * @param removed letters before the last one that are hidden, and do not become gaps
 */
function withGap(end: number, since: 'from the start' | 'after the first pull', removed: readonly number[] = []) {
  const requests: number[] = [];
  const askLeader = async (_: string, op: number, { offset = 0, from = 0, to = 0, deletedFrom = end }) => {
    const hasGap = since === 'from the start' || requests.includes(Op.pull);
    requests.push(op);
    const stored = hasGap ? [0, ...removed, end - 1] : Array.from({ length: end }, (_, at) => at);
    const between = (low: number, high: number): number[] => stored.filter((at) => at >= low && at < high);
    const marks = removed.map((at) => ({ offset: at, replays: 0, lastReplayMs: 0 }));
    if (op === Op.deadLetterMarks) return { body: { marks, stored: between(from, to).length } };
    if (op === Op.queueRange)
      return { body: { minOffset: 0, maxOffset: end, deleted: end - deletedFrom - between(deletedFrom, end).length } };

    const raw = makeBatch({});
    const visible = between(offset, end).filter((at) => !removed.includes(at));
    const batches = visible.map((at) => ({ baseOffset: at, logTimeMs: at, sizeBytes: raw.length }));
    const body = { minOffset: 0, maxOffset: end, nextOffset: end, batches };
    return { body, raw: new Uint8Array(Buffer.concat(batches.map(() => raw))) };
  };
  const router = { findBrokerNames: async () => ['a'] };
  const core = { io: { random: new SeededRandom() }, router, askLeader } as unknown as ClientCore;
  return { deadLetters: new DeadLetters(core, 'g'), requests };
}

const DEAD_LETTERS = {
  b: { from: 0, ids: [20, 21] },
  a: { from: 5, ids: [10, 11, 12, 13, 14] },
  c: { from: 0, ids: [] },
};

describe('dead letters of all broker groups', () => {
  test('by broker group and offset, page by page, each once', async () => {
    const deadLetters = deadLettersAt(DEAD_LETTERS);
    const seen: string[] = [];
    const sizes: number[] = [];
    for (let next = (await deadLetters.list({ limit: 0 })).next; next !== null;) {
      const page = await deadLetters.list({ from: next, limit: 3 });
      seen.push(...page.letters.map(({ brokerName, offset }) => `${brokerName}:${offset}`));
      sizes.push(page.letters.length);
      next = page.next;
    }
    expect(seen).toEqual(['a:5', 'a:6', 'a:7', 'a:8', 'a:9', 'b:0', 'b:1']);
    expect(sizes).toEqual([3, 3, 1]);
  });

  test('with what is known of each; a filter leaves out, and the next page begins at the next that it wants', async () => {
    const deadLetters = deadLettersAt(DEAD_LETTERS);
    const { letters, next } = await deadLetters.list({
      limit: 1,
      filter: ({ msgId }) => [idOf(10), idOf(21)].includes(msgId),
    });
    const origin = { topic: 'orders', brokerName: 'a', queueId: 1, offset: 70 };
    expect(letters).toMatchObject([
      {
        msgId: idOf(10),
        brokerName: 'a',
        offset: 5,
        attempts: 4,
        deadTimeMs: 1_005,
        replays: 2,
        lastReplayMs: 9,
        origin,
      },
    ]);
    expect(next).toEqual({ brokerName: 'b', offset: 1 });
  });

  test('letters that are deleted between the reads of their bodies and their marks are left out', async () => {
    const deadLetters = deadLettersAt({ a: DEAD_LETTERS.a }, 2);
    expect((await deadLetters.list()).letters.map(({ offset }) => offset)).toEqual([7, 8, 9]);
    await expect(deadLetters.get({ brokerName: 'a', offset: 5 })).rejects.toMatchObject({ code: 'MESSAGE_NOT_FOUND' });
  });

  test('a letter that becomes a gap between the reads of its body and its mark is left out', async () => {
    const { deadLetters } = withGap(3, 'after the first pull');
    expect((await deadLetters.list()).letters.map(({ offset }) => offset)).toEqual([0, 2]);
  });

  test('also if a removed letter of the page is still stored', async () => {
    const { deadLetters } = withGap(4, 'after the first pull', [2]);
    expect((await deadLetters.list()).letters.map(({ offset }) => offset)).toEqual([0, 3]);
  });

  test('their total counts no gaps', async () => {
    expect((await withGap(1_000, 'from the start').deadLetters.newest()).total).toBe(2);
  });

  test('the newest ones are found across a long gap in few requests', async () => {
    const { deadLetters, requests } = withGap(1_000_000, 'from the start');
    expect((await deadLetters.newest()).letters.map(({ offset }) => offset)).toEqual([999_999, 0]);
    expect(requests.length).toBeLessThan(200);
  });

  test('one by its place or its id; a message that died twice is the later one', async () => {
    const deadLetters = deadLettersAt({ a: { from: 0, ids: [7, 8] }, b: { from: 0, ids: [1, 1, 7] } });
    expect(await deadLetters.get(idOf(7))).toMatchObject({ brokerName: 'b', offset: 2 });
    expect(await deadLetters.get({ brokerName: 'a', offset: 1 })).toMatchObject({ msgId: idOf(8) });
    await expect(deadLetters.get(idOf(99))).rejects.toMatchObject({ code: 'MESSAGE_NOT_FOUND' });
    await expect(deadLettersAt({ a: { from: 0, ids: [] } }).get(idOf(7))).rejects.toMatchObject({
      code: 'MESSAGE_NOT_FOUND',
    });
    expect(await deadLettersAt({ a: { from: 0, ids: [] } }).list()).toEqual({
      letters: [],
      next: null,
      brokerNames: ['a'],
    });
  });

  test('of a place that was trimmed meanwhile there is no dead letter, not another one', async () => {
    await expect(deadLettersAt(DEAD_LETTERS).get({ brokerName: 'a', offset: 2 })).rejects.toMatchObject({
      code: 'MESSAGE_NOT_FOUND',
    });
  });
});

describe('the newest dead letters', () => {
  test('of all broker groups by time, page by page, each once', async () => {
    const deadLetters = deadLettersAt(DEAD_LETTERS);
    const seen: string[] = [];
    for (let before: NewestDeadLetters['next'] = []; before !== null;) {
      const page = await deadLetters.newest({ before, limit: 3 });
      expect(page).toMatchObject({ total: 7, failed: [] });
      seen.push(...page.letters.map(({ brokerName, offset }) => `${brokerName}:${offset}`));
      before = page.next;
    }
    expect(seen).toEqual(['a:9', 'a:8', 'a:7', 'a:6', 'a:5', 'b:1', 'b:0']);
  });

  test('without a broker group that does not answer, which is named', async () => {
    const { letters, failed } = await deadLettersAt({ ...DEAD_LETTERS, b: 'down' }).newest();
    expect(letters).toHaveLength(5);
    expect(failed).toMatchObject([{ brokerName: 'b', error: { code: 'NO_ROUTE' } }]);
  });
});

describe('replay', () => {
  /** A broker group that accepts batches by producer sequence, and may forget its producers. */
  function replaying(markError = 0) {
    const epochs = new Map<number, { epoch: number; next: number }>();
    const stored: number[] = [];
    const batches: string[] = [];
    const warned: string[] = [];
    const askLeader = async (
      _brokerName: string,
      op: number,
      _request: unknown,
      _timeoutMs: number,
      { sent: bytes = new Uint8Array(0) }: LeaderRequestOptions = {},
    ) => {
      if (op === Op.deadLetterMark) return { body: { errors: [markError] } };
      const [producerId, epoch, sequence] = [
        batchProducerId(bytes, 0),
        batchProducerEpoch(bytes, 0),
        batchFirstSequence(bytes, 0),
      ];
      const known = epochs.get(producerId);
      const isNew = known === undefined || epoch > known.epoch;
      if (sequence !== (isNew ? 0 : known.next))
        return {
          body: {
            results: [
              { error: ERRORS[isNew ? 'UNKNOWN_PRODUCER' : 'OUT_OF_SEQUENCE'].number, baseOffset: -1, logTimeMs: 0 },
            ],
          },
        };
      batches.push(Buffer.from(bytes).toString('latin1'));
      epochs.set(producerId, { epoch, next: sequence + 1 });
      return { body: { results: [{ error: 0, baseOffset: stored.push(sequence) - 1, logTimeMs: 1 }] } };
    };
    const route = { topic: 'orders', perm: 6, placement: [{ brokerName: 'a', queues: 2 }] };
    const io = { random: new SeededRandom(), clock: new ManualClock() };
    const warnings = { warn: (_kind: string, text: () => string) => warned.push(text()) };
    const core = { io, warnings, router: { find: async () => ({ route }) }, askLeader } as unknown as ClientCore;
    return { deadLetters: new DeadLetters(core, 'g'), forget: () => epochs.clear(), batches, warned };
  }

  test('a letter that cannot be marked is reported', async () => {
    const { deadLetters, warned } = replaying(ERRORS.TOO_MANY.number);
    await deadLetters.replay(await deadLettersAt(DEAD_LETTERS).get(idOf(10)));
    expect(warned).toEqual([expect.stringContaining('a:5 was replayed, but still shows as dead')]);
  });

  test('a body that is an object is sent as JSON', async () => {
    const { deadLetters, batches, warned } = replaying();
    const letter = await deadLettersAt(DEAD_LETTERS).get(idOf(10));
    await deadLetters.replay(letter, { body: { id: 99 } });
    expect([batches, warned]).toEqual([[expect.stringContaining('{"id":99}')], []]);
  });

  test.each<[object, string]>([
    [{ key: ['k'] }, 'key: the changes of a replay have no such field; did you mean keys?'],
    [{ ownGroup: false }, 'ownGroup: the changes of a replay have no such field'],
    ['a new body' as never, 'the changes of a replay must be an object'],
    [{ body: 5 }, 'body must be a string, a Uint8Array, or an object that is sent as JSON, not number 5'],
    [{ body: new Map([[1, 2]]) }, 'not a Map'],
    [{ keys: 'o-1' }, 'keys must be a list of strings'],
    [{ keys: [7] }, 'keys must be a string, not number 7'],
    [{ tag: 7 }, 'tag must be a string'],
    [{ topic: 7 }, 'topic must be a string'],
    [{ properties: { n: 7 } }, 'property n must be a string'],
    [{ properties: new Map([['a', 'b']]) }, 'properties must be an object of strings, not a Map'],
  ])('the changes %o are refused, as by send()', async (changes, told) => {
    const { deadLetters, batches } = replaying();
    await expect(deadLetters.replay(await deadLettersAt(DEAD_LETTERS).get(idOf(10)), changes)).rejects.toThrow(told);
    expect(batches).toEqual([]);
  });

  test('a day later the broker group has forgotten who replayed before, and the next dead letter is stored all the same', async () => {
    const { deadLetters, forget } = replaying();
    const letter = await deadLettersAt(DEAD_LETTERS).get(idOf(10));
    expect((await deadLetters.replay(letter)).offset).toBe(0);
    expect((await deadLetters.replay(letter)).offset).toBe(1);
    forget();
    expect((await deadLetters.replay(letter)).offset).toBe(2);
    expect((await deadLetters.replay(letter)).offset).toBe(3);
  });
});
