import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { RemotingError } from '../../../../../src/gateway/rocketmq/remoting/codes.ts';
import { Fields } from '../../../../../src/gateway/rocketmq/remoting/fields.ts';
import {
  encodeHead,
  type Frame,
  FrameError,
  FrameReader,
  LANGUAGES,
  MAX_FIELDS,
  MAX_HEADER_BYTES,
} from '../../../../../src/gateway/rocketmq/remoting/frame.ts';
import { splitBatch } from '../../../../../src/gateway/rocketmq/remoting/outgoing.ts';

const RUNS = { numRuns: 300 };
const LIMIT = 1024 * 1024;

const text = fc.string({ unit: 'binary', maxLength: 12 });
const short = fc.integer({ min: -0x8000, max: 0x7fff });
const frames: fc.Arbitrary<Frame> = fc.record({
  isBinary: fc.boolean(),
  code: short,
  language: fc.constantFrom(...LANGUAGES),
  version: short,
  opaque: fc.integer(),
  flag: fc.integer(),
  remark: text,
  fields: fc.array(fc.tuple(fc.oneof(text, fc.constant('__proto__')), text), { maxLength: 5 }).map(Object.fromEntries),
  body: fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes)),
});

const encode = (frame: Frame): Buffer => Buffer.concat([encodeHead(frame, frame.body.length), frame.body]);

function readAll(chunks: readonly Buffer[]): Frame[] {
  const reader = new FrameReader(LIMIT);
  const read: Frame[] = [];
  for (const chunk of chunks) {
    reader.push(chunk);
    for (let frame = reader.next(); frame !== null; frame = reader.next()) read.push(frame);
  }
  return read;
}

function withJson(header: string): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(8), Buffer.from(header)]);
  bytes.writeUInt32BE(bytes.length - 4);
  bytes.writeUInt32BE(bytes.length - 8, 4);
  return bytes;
}

test('frames are read as they were written, however the network cuts them', async () => {
  const property = fc.property(fc.array(frames, { maxLength: 4 }), fc.array(fc.nat(600)), (written, cuts) => {
    const bytes = Buffer.concat(written.map(encode));
    const ends = [...cuts.sort((a, b) => a - b), bytes.length];
    expect(readAll(ends.map((end, i) => bytes.subarray(ends[i - 1] ?? 0, end)))).toEqual(written);
  });
  await fc.assert(property, RUNS);
});

test('a frame that arrives byte by byte is read', () => {
  const bytes = withJson(JSON.stringify({ code: 1, remark: 'r'.repeat(5_000) }));
  expect(readAll([...bytes].map((byte) => Buffer.of(byte)))).toMatchObject([{ remark: 'r'.repeat(5_000) }]);
});

test('a binary header has the layout of RocketMQ', () => {
  const bytes = Buffer.from(
    '00000025 0100001f 0069 09 013d 00000007 00000002 00000001 72 00000009 0001 6b 00000002 7676 6869'.replaceAll(
      ' ',
      '',
    ),
    'hex',
  );
  const head = {
    isBinary: true,
    code: 105,
    language: 'GO',
    version: 317,
    opaque: 7,
    flag: 2,
    remark: 'r',
    fields: { k: 'vv' },
  };
  expect(readAll([bytes])).toEqual([{ ...head, body: Buffer.from('hi') }]);
});

test('numbers and booleans in fields become texts; unknown keys and languages do no harm', () => {
  const [frame] = readAll([withJson('{"code":10,"language":"ZIG","more":[1],"extFields":{"a":4,"b":false,"c":null}}')]);
  expect([frame?.language, frame?.fields]).toEqual(['OTHER', { a: '4', b: 'false' }]);
});

test.each([
  ['its length, before its bytes arrive', Buffer.from('7fffffff', 'hex'), /2147483651 bytes/],
  ['the length of its header', withJson(`{"code":1}${' '.repeat(MAX_HEADER_BYTES)}`), /a header has \d+ bytes/],
  [
    'its fields',
    withJson(JSON.stringify({ code: 1, extFields: { ...Array(MAX_FIELDS + 1).fill('x') } })),
    /more than 128 fields/,
  ],
  ['a nested field', withJson('{"code":1,"extFields":{"a":{}}}'), /list or an object/],
  ['its opaque', withJson('{"code":1,"opaque":1e10}'), /32 bits/],
])('a frame is refused for %s', (_, bytes, reason) => {
  expect(() => readAll([bytes])).toThrow(reason);
});

test('damaged frames and bodies cause only the errors that the gateway expects', async () => {
  const changes = fc.array(fc.tuple(fc.nat(), fc.oneof(fc.nat(255), fc.constantFrom(0, 0x7f, 0x80, 0xff))), {
    minLength: 1,
    maxLength: 4,
  });
  const outcomes = new Set<string>();
  const property = fc.property(frames, changes, (frame, changed) => {
    const bytes = encode(frame);
    for (const [at, byte] of changed) bytes[at % bytes.length] = byte;
    for (const parse of [
      () => readAll([bytes]),
      () => splitBatch(bytes),
      () => Fields.ofJson(bytes.subarray(8)).objects('extFields'),
    ]) {
      try {
        parse();
        outcomes.add('read');
      } catch (error) {
        if (!(error instanceof FrameError || error instanceof RemotingError)) throw error;
        outcomes.add(error.message);
      }
    }
  });
  await fc.assert(property, { ...RUNS, numRuns: 2_000 });
  expect([...outcomes]).toEqual(
    expect.arrayContaining(['read', 'a header is not valid JSON', 'a binary header ends within a value']),
  );
});
