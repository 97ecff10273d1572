import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import {
  decodeBrokerFrame,
  decodeRequest,
  encodeRefusal,
  encodeRequest,
  encodeResponse,
} from '../../../src/protocol/frame.ts';
import { isSend, Op, operationOf, PushKind, type RequestOp } from '../../../src/protocol/operations.ts';
import { SendAckWriter } from '../../../src/protocol/send-acks.ts';
import { BrokerHarness } from '../../tools/support/fake-broker.ts';
import { REQUESTS } from '../../tools/support/protocol/samples.ts';

const OPERATIONS = join(import.meta.dirname, '../../../src/protocol/operations');
const page = readFileSync(join(import.meta.dirname, '../../../docs/internals/protocol.md'), 'utf8');
const generated = readFileSync(join(import.meta.dirname, '../../../docs/internals/protocol-operations.md'), 'utf8');

function example(name: string): Uint8Array {
  const hex = new RegExp(`<!-- ${name} -->\\n\`\`\`\\n([0-9a-f \\n]+)\`\`\``).exec(page)?.[1];
  if (hex === undefined) throw new Error(`docs/internals/protocol.md has no example ${name}`);
  return Uint8Array.from(hex.trim().split(/\s+/), (byte) => Number.parseInt(byte, 16));
}

const RAW = Uint8Array.of(0xde, 0xad, 0xbe, 0xef);

function ack(): Uint8Array {
  const writer = new SendAckWriter();
  writer.add(2, 0, 41, 1_800_000_000_000);
  return writer.take();
}

describe('docs/internals/protocol.md', () => {
  const hello = { minVersion: 1, maxVersion: 1, clientId: 'c1', namespace: '', zone: '', agent: 'doc' };
  const send = { oneWay: false, replication: 0, parts: [{ topic: 'flights', queueId: 3, sizeBytes: 4 }] };
  const pulled = {
    minOffset: 0,
    maxOffset: 42,
    nextOffset: 42,
    batches: [{ baseOffset: 41, logTimeMs: 1_800_000_000_000, position: 4096, sizeBytes: 4 }],
  };

  test.each<[string, Uint8Array]>([
    ['hello', encodeRequest(Op.hello, 1, 3000, hello)],
    ['send', encodeRequest(Op.send, 2, 3000, send, RAW)],
    ['sendAcks', ack()],
    ['refusal', encodeRefusal(2, 'NOT_LEADER', 'leader is 3')],
    ['pull', encodeResponse(Op.pull, 3, pulled, RAW)],
  ])('the example %s is what the code writes', (name, frame) => {
    expect(Buffer.from(frame).toString('hex')).toBe(Buffer.from(example(name)).toString('hex'));
  });

  test('the examples are read as the page says', () => {
    expect(decodeRequest(example('hello'))).toMatchObject({
      op: Op.hello,
      requestId: 1,
      deadlineMs: 3000,
      body: hello,
    });
    expect(decodeRequest(example('send'))).toMatchObject({ op: Op.send, body: send, raw: RAW });
    expect(decodeBrokerFrame(example('refusal'), () => Op.send)).toMatchObject({ error: 20, detail: 'leader is 3' });
    expect(decodeBrokerFrame(example('pull'), () => Op.pull)).toMatchObject({ body: pulled, raw: RAW });
  });

  test('names every operation and push with its number', () => {
    const sentByBroker = new Set<string>(['response', 'push', 'sendAcks']);
    for (const [name, op] of Object.entries(Op))
      if (!sentByBroker.has(name)) expect(generated).toContain(`### ${name} (${op})`);
    for (const [name, kind] of Object.entries(PushKind)) expect(generated).toContain(`### Push ${name} (${kind})`);
  });

  test('names every field of every body', () => {
    const source = readdirSync(OPERATIONS)
      .filter((file) => file !== 'flat.ts' && file !== 'operation.ts')
      .map((file) => readFileSync(join(OPERATIONS, file), 'utf8'))
      .join('');
    // The keys of all schemas, without those that an operation itself has, its hand-written codec and one constant.
    const code = source.replace(/\/\*[\s\S]*?\*\/|\/\/.*|'[^']*'/g, '');
    const ofOperation = new Set([
      ...Object.keys(operationOf(Op.send) ?? {}),
      'encode',
      'decode',
      'mapOffsets',
      'topicMinimum',
    ]);
    const fields = [...code.matchAll(/^\s*(?:readonly )?(\w+)\??: |[{,] (\w+): /gm)]
      .map((match) => (match[1] ?? match[2]) as string)
      .filter((field) => !ofOperation.has(field));
    expect(fields).toEqual(expect.arrayContaining(['committedOffset', 'clientId', 'nextOffset', 'sizeBytes']));
    // Those of a send are on the wire as binary acks.
    const unnamed = fields.filter(
      (field) => field !== 'results' && !new RegExp(`\\b${field}\\b`).test(page + generated),
    );
    expect(unnamed).toEqual([]);
  });

  test('says what a follower answers', async () => {
    const broker = BrokerHarness.ready();
    broker.replica.follow(9);
    const session = broker.session();
    const asked = Object.entries(Op)
      .filter(([, op]) => op in REQUESTS && op !== Op.hello && !isSend(op))
      .map(([name, op]) => ({ name, id: broker.request(session, op as RequestOp, REQUESTS[op as RequestOp]) }));
    await new Promise((resolve) => setImmediate(resolve));
    const answered = asked.filter(({ id }) => session.answers.get(id) !== 'NOT_LEADER').map(({ name }) => name);
    const [, said = ''] = /Every replica answers for itself: ([^;]+);/.exec(page) ?? [];
    expect(said.split(/, | and /).sort()).toEqual(['hello', ...answered].sort());
  });
});
