import { describe, expect, test } from 'vitest';
import { type ImportedMessage, parseLine } from '../../../../src/cli/messages/message-line.ts';
import { isAfter } from '../../../../src/cli/messages/progress-file.ts';
import { QueueChoice, Round } from '../../../../src/cli/messages/rounds.ts';
import { BatchReader } from '../../../../src/protocol/record-batch-reader.ts';

const parse = (line: string): ImportedMessage => parseLine(line, 0) as ImportedMessage;

describe('a line of an import', () => {
  test.each([
    ['{"body":"x",}', 'each line must be one JSON object'],
    ['[{"body":"x"}]', "jq -c '.[]' splits a list"],
    ['{"amount":5}', 'the field body is missing'],
    ['{"body":{"a":1}}', 'body must be a string'],
    ['{"body":null}', 'give either body or bodyBase64'],
    ['{"body":"x","bodyBase64":"eA=="}', 'give either body or bodyBase64'],
    ['{"bodyBase64":"no base64!"}', 'bodyBase64 is not base64'],
    ['{"body":"\\ud800"}', 'half of a surrogate pair'],
    ['{"body":"x","orderingKey":"k"}', 'use orderKey'],
    ['{"body":"x","remarks":"k"}', 'put it into properties'],
    ['{"body":"x","b\\u006fdy":"y"}', 'body is given twice'],
    ['{"body":"x","properties":{"n":"1","n":"2"}}', 'properties.n is given twice'],
    ['{"body":"x","keys":"k"}', 'keys must be a list of strings'],
    ['{"body":"x","keys":["a b"]}', 'must not be empty or have a space'],
    ['{"body":"x","properties":{"n":1}}', 'properties.n must be a string'],
    ['{"body":"x","properties":{"TAGS":"a"}}', 'the property name TAGS is reserved'],
    ['{"body":"x","systemProperties":{"TAGS":"a"}}', 'use the field tag'],
    ['{"body":"x","msgId":"7"}', 'is not a message id'],
    ['{"body":"x","deliverAtMs":9999999999999}', 'more than ten years ahead'],
    ['{"body":"x","deliverAtMs":1798761600}', 'deliverAtMs 1798761600 is a time in 1970'],
    ['{"body":"x","bornTimeMs":1798761600}', 'bornTimeMs 1798761600 is a time in 1970'],
  ])('%s is refused: %s', (line, reason) => {
    expect(() => parse(line)).toThrow(reason);
  });

  test('a property may have the name of a field', () => {
    expect(parse('{"body": "x", "properties": {"body": "y"}}').properties).toEqual([['body', 'y']]);
  });

  test('a body above the limit is refused', () => {
    expect(() => parse(`{"body":"${'x'.repeat(4 * 1024 * 1024 + 1)}"}`)).toThrow('the limit is 4194304');
  });

  test('both alphabets of base64 are read, with or without padding', () => {
    for (const text of ['+/8=', '-_8']) expect([...parse(`{"bodyBase64":"${text}"}`).body]).toEqual([0xfb, 0xff]);
  });
});

describe('a round of an import', () => {
  const queues = [0, 1].map((queueId) => ({ topic: 't', brokerName: 'a', queueId }));
  const plan = { topic: 't', queues, producerId: 5, idHigh: '00'.repeat(8), hasNewIds: false, startedMs: 9 };
  const encoded = (lines: readonly object[]): [queueId: number, id: number, bornTimeMs: number][][] => {
    const round = new Round(1, plan, new QueueChoice(queues));
    for (const line of lines) round.add(parse(JSON.stringify({ body: '', ...line })));
    return round.encode().map(({ queue, bytes }) => {
      const batch = new BatchReader(bytes, 0);
      return Array.from({ length: batch.count }, (_, i) => [
        queue.queueId,
        Number.parseInt(batch.messageId(i), 16),
        batch.bornTimeMs(i),
      ]);
    });
  };

  test('a batch ends where it could not store the next id or born time', () => {
    const given = [
      [1, 50],
      [2, 60],
      [4, 60],
      [5, 59],
      [6, 2 ** 33],
    ] as const;
    const batches = encoded(
      given.map(([id, bornTimeMs]) => ({
        queueId: 0,
        msgId: String(id).padStart(32, '0'),
        bornTimeMs,
        storeTimeMs: 0,
      })),
    );
    expect(batches.map((batch) => batch.length)).toEqual([2, 1, 1, 1]);
    expect(batches.flat()).toEqual(given.map((each) => [0, ...each]));
  });

  test('messages of a queue that the topic lacks stay together, and so do those of one ordering key', () => {
    for (const line of [{ brokerName: 'gone', queueId: 7 }, { orderKey: 'k' }])
      expect(encoded([line, line, line])).toHaveLength(1);
    expect(encoded([{}, {}, {}])).toHaveLength(2);
  });
});

test('cursors are compared number by number', () => {
  expect([isAfter([0], []), isAfter([1, 0], [0, 9]), isAfter([1, 2], [1, 2]), isAfter([1, 1, 9], [1, 2])]).toEqual([
    true,
    true,
    false,
    false,
  ]);
});
