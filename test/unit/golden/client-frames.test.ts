import { describe, expect, test } from 'vitest';
import {
  decodeBrokerFrame,
  decodeRequest,
  encodePush,
  encodeRefusal,
  encodeRequest,
  encodeResponse,
} from '../../../src/protocol/frame.ts';
import { isSend, Op, PushKind, type RequestOp } from '../../../src/protocol/operations.ts';
import { forEachSendAck, SendAckWriter } from '../../../src/protocol/send-acks.ts';
import { PUSHES, REQUESTS, RESPONSES } from '../../tools/support/protocol/samples.ts';
import { golden, PINNED_LEVELS } from './golden.ts';
import { LATER_FIELDS } from './later-fields.ts';
import { withoutRetired } from './retired-fields.ts';

const RAW = Uint8Array.of(1, 2, 3);
const NO_RAW = new Uint8Array(0);
const REQUEST_ID = 0xffff_fff0;
const ACK = { error: 32, baseOffset: 2 ** 40, logTimeMs: 1_800_000_000_000 };

/** The operations that a level brought, by their numbers. Levels 6 and 13 brought none. */
const OPS: ReadonlyMap<number, readonly number[]> = new Map([
  [1, [2, 3, 4, 10, 11, 12, 13, 14, 15, 16, 17, 18, 33, 34, 35, 36, 37, 40, 41, 42, 43]],
  [2, [38, 44, 45, 47]],
  [5, [46, 60, 61, 65, 66, 67, 70, 71, 72, 80, 81, 82, 90, 91, 95, 96, 97, 98, 99, 100]],
  [7, [6, 48, 68, 69, 83, 84, 120, 125, 126]],
  [
    8,
    [
      7, 19, 39, 49, 85, 86, 180, 181, 182, 183, 184, 185, 190, 191, 192, 193, 194, 195, 196, 200, 201, 210, 211, 220,
      235, 236, 237,
    ],
  ],
  [9, [130, 131, 132, 133, 134, 135, 163, 164, 165, 170, 171]],
  [10, [101, 102, 172, 173, 175, 176, 177, 178, 186, 187, 202, 203, 204, 205, 206]],
  [11, [55, 179, 188, 225, 250, 251, 252, 253]],
  [12, [207, 215, 216, 217, 240, 241, 242, 243, 244, 245]],
  [14, [73, 74, 87, 105, 106, 166, 174, 246, 247, 248]],
]);

const pushesOf = (isOf: (kind: number) => boolean): [string, keyof typeof PUSHES][] =>
  (Object.entries(PushKind) as [string, keyof typeof PUSHES][]).filter(([, kind]) => isOf(kind));
/** Pushes of level 1 end here. */
const LAST_FIRST_PUSH = 3;

const opsOf = (level: number): [string, RequestOp][] => {
  const names = new Map(Object.entries(Op).map(([name, op]) => [op as number, name]));
  return (OPS.get(level) as readonly number[]).map((op) => [names.get(op) as string, op as RequestOp]);
};
const requestRaw = (op: number): Uint8Array => (isSend(op) ? RAW : NO_RAW);
const responseRaw = (op: number): Uint8Array => (op === Op.pull ? RAW : NO_RAW);

describe('golden files', () => {
  test.each([...OPS.keys()])('requests of feature level %i are written and read as ever', (level) => {
    const ops = opsOf(level);
    const made = ops.map(([name, op]): [string, Uint8Array] => [
      name,
      encodeRequest(op, REQUEST_ID, 3000, REQUESTS[op] as never, requestRaw(op)).slice(),
    ]);
    const pinned = golden(`requests-${level}`, new Map(made));
    for (const [name, op] of ops) {
      const read = decodeRequest(pinned.get(name) as Uint8Array);
      expect(read).toEqual({ op, requestId: REQUEST_ID, deadlineMs: 3000, body: REQUESTS[op], raw: requestRaw(op) });
    }
  });

  test.each([...OPS.keys()])('responses of feature level %i are written and read as ever', (level) => {
    // Sends are answered together, by sendAcks.
    const ops = opsOf(level).filter(([, op]) => !isSend(op)) as [string, keyof typeof RESPONSES][];
    const made = ops.map(([name, op]): [string, Uint8Array] => [
      name,
      encodeResponse(op as never, REQUEST_ID, RESPONSES[op] as never, responseRaw(op)).slice(),
    ]);
    const pinned = golden(`responses-${level}`, new Map(made));
    for (const [name, op] of ops) {
      const read = decodeBrokerFrame(pinned.get(name) as Uint8Array, () => op);
      expect(read).toEqual({ kind: 'response', requestId: REQUEST_ID, body: RESPONSES[op], raw: responseRaw(op) });
    }
  });

  test('the key of a request is written and read as ever', () => {
    const key = { client: 2 ** 52, number: 9, open: 7 };
    const made = encodeRequest(Op.popAck, REQUEST_ID, 0, REQUESTS[Op.popAck], NO_RAW, 0, key).slice();
    const pinned = golden('request-key-7', new Map([['popAck', made]]));
    expect(decodeRequest(pinned.get('popAck') as Uint8Array)).toMatchObject({ body: REQUESTS[Op.popAck], key });
  });

  test('what the broker says by itself is written and read as ever', () => {
    const acks = new SendAckWriter();
    acks.add(REQUEST_ID, ACK.error, ACK.baseOffset, ACK.logTimeMs);
    const kinds = pushesOf((kind) => kind <= LAST_FIRST_PUSH);
    const pinned = golden(
      'broker-frames-1',
      new Map<string, Uint8Array>([
        ...kinds.map(([name, kind]): [string, Uint8Array] => [name, encodePush(kind, PUSHES[kind] as never).slice()]),
        ['refusal', encodeRefusal(REQUEST_ID, 'NOT_LEADER', 'leader is 3').slice()],
        ['sendAcks', acks.take().slice()],
      ]),
    );
    const read = (name: string): unknown => decodeBrokerFrame(pinned.get(name) as Uint8Array, () => Op.send);
    for (const [name, kind] of kinds) expect(read(name)).toEqual({ kind: 'push', push: { kind, body: PUSHES[kind] } });
    expect(read('refusal')).toEqual({ kind: 'error', requestId: REQUEST_ID, error: 20, detail: 'leader is 3' });
    const results: unknown[] = [];
    const frame = read('sendAcks') as { raw: Uint8Array };
    forEachSendAck(frame.raw, (requestId, found) => results.push([requestId, found]));
    expect(results).toEqual([[REQUEST_ID, [ACK]]]);
  });

  test.each([
    [5, PushKind.transactionCheck],
    [14, PushKind.timeStepped],
  ])('pushes that feature level %i has besides are written and read as ever', (level, added) => {
    const kinds = pushesOf((kind) => kind === added);
    const made = kinds.map(([name, kind]): [string, Uint8Array] => [
      name,
      encodePush(kind, PUSHES[kind] as never).slice(),
    ]);
    const pinned = golden(`broker-frames-${level}`, new Map(made));
    const read = kinds.map(([name]) => decodeBrokerFrame(pinned.get(name) as Uint8Array, () => Op.send));
    expect(read).toEqual(kinds.map(([, kind]) => ({ kind: 'push', push: { kind, body: PUSHES[kind] } })));
  });

  test.each([...LATER_FIELDS])(
    'fields that older operations have got by feature level %i are written and read as ever',
    (level, said) => {
      const requests = Object.entries(said.requests).map(([op, body]) => ({ op: Number(op) as RequestOp, body }));
      const responses = Object.entries(said.responses).map(([op, body]) => ({ op: Number(op) as RequestOp, body }));
      const made = new Map<string, Uint8Array>([
        ...requests.map(({ op, body }): [string, Uint8Array] => [
          `request ${op}`,
          encodeRequest(op, REQUEST_ID, 0, body as never, requestRaw(op)).slice(),
        ]),
        ...responses.map(({ op, body }): [string, Uint8Array] => [
          `response ${op}`,
          encodeResponse(op as never, REQUEST_ID, body as never, responseRaw(op)).slice(),
        ]),
      ]);
      const frames = PINNED_LEVELS.includes(level) ? golden(`later-fields-${level}`, made) : made;
      for (const { op, body } of requests)
        expect(decodeRequest(frames.get(`request ${op}`) as Uint8Array)).toMatchObject({
          op,
          body: withoutRetired(body),
        });
      for (const { op, body } of responses)
        expect(decodeBrokerFrame(frames.get(`response ${op}`) as Uint8Array, () => op)).toMatchObject({
          kind: 'response',
          body: withoutRetired(body),
        });
    },
  );
});
