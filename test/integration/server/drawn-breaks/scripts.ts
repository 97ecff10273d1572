/** What a client says to each kind of port. Each piece of a script is one write, and with TLS one record. */
import { RequestCode } from '../../../../src/gateway/rocketmq/remoting/codes.ts';
import { encodeHead } from '../../../../src/gateway/rocketmq/remoting/frame.ts';
import { grpcFrame } from '../../../../src/io/node/grpc-frames.ts';
import { encodeRequest } from '../../../../src/protocol/frame.ts';
import { Op, PROTOCOL_VERSION } from '../../../../src/protocol/operations.ts';
import { PeerFrameType, PeerFrameWriter } from '../../../../src/protocol/peer-frame.ts';
import { encodeControl } from '../../../../src/protocol/peer-frame-handshake.ts';
import type { Prng } from '../../../sim/prng.ts';

export type Script = (prng: Prng) => Buffer[];

const BODY = JSON.stringify({ user: 'ann', password: 'x'.repeat(40) });
const WEBSOCKET = [
  'connection: upgrade',
  'upgrade: websocket',
  `sec-websocket-key: ${Buffer.alloc(16).toString('base64')}`,
];
const UPGRADES = [
  [],
  [],
  [...WEBSOCKET, 'sec-websocket-version: 13'],
  [...WEBSOCKET, 'sec-websocket-version: 13'],
  WEBSOCKET,
  ['connection: upgrade', 'upgrade: h2c'],
];
const BODIES: readonly (readonly [headers: string[], text: string])[] = [
  [[], ''],
  [[`content-length: ${BODY.length}`], BODY],
  [[`content-length: ${BODY.length}`, 'expect: 100-continue'], BODY],
  [['transfer-encoding: chunked'], `${BODY.length.toString(16)}\r\n${BODY}\r\n0\r\n\r\n`],
];

/** Joins the parts, and cuts them again at up to three drawn places, most often inside the last ones. */
function inPieces(prng: Prng, head: Uint8Array, ...rest: Uint8Array[]): Buffer[] {
  const whole = Buffer.concat([head, ...rest]);
  const place = (): number => prng.between(prng.chance(0.7) ? head.length : 0, whole.length);
  const ends = [...new Set([place(), place(), place(), whole.length])].filter((end) => end > 0).sort((a, b) => a - b);
  return ends.map((end, at) => whole.subarray(ends[at - 1] ?? 0, end));
}

/** The hello of a native client, as a binary WebSocket frame whose mask is zero. */
function helloFrame(): Buffer {
  const names = { clientId: 'c', namespace: '', zone: '', agent: 'test' };
  const hello = encodeRequest(Op.hello, 1, 0, { minVersion: PROTOCOL_VERSION, maxVersion: PROTOCOL_VERSION, ...names });
  return Buffer.concat([Buffer.from([0x82, 0x80 | 126, hello.length >> 8, hello.length & 255, 0, 0, 0, 0]), hello]);
}

/** @param lines methods and paths that the port serves */
export function http(lines: readonly string[], ...always: string[]): Script {
  return (prng) => {
    const upgrade = prng.pick(UPGRADES);
    const [bodyHeaders, body] = prng.pick(BODIES);
    const line = upgrade.length > 0 && prng.chance(0.7) ? 'GET /' : prng.pick([...lines, 'CONNECT example.test:443']);
    const origin = prng.chance(0.5) ? ['origin: http://page.example'] : [];
    const headers = ['host: 127.0.0.1', 'content-type: application/json', ...always, ...upgrade, ...origin];
    const head = [`${line} HTTP/1.1`, ...headers, ...bodyHeaders, '', ''].join('\r\n');
    return inPieces(prng, Buffer.from(head), Buffer.from(body), ...(upgrade.length > 0 ? [helloFrame()] : []));
  };
}

export const peer: Script = (prng) => {
  const names = { clusterId: 'local', brokerName: 'a', replicaId: 2, incarnation: 'two', formedWith: null };
  const hello = encodeControl({ minVersion: 1, maxVersion: 1, ...names, nonce: 'ab'.repeat(16) });
  const writer = new PeerFrameWriter();
  const frames = [
    writer.encodeFrame(PeerFrameType.hello, hello),
    writer.encodeFrame(PeerFrameType.proof, new Uint8Array(32)),
  ] as const;
  return inPieces(prng, ...frames);
};

export const remoting: Script = (prng) => {
  const code = prng.pick([RequestCode.getRouteInfoByTopic, RequestCode.heartbeat]);
  const head = { code, language: 'JAVA', version: 479, opaque: 1, flag: 0, remark: '', fields: { topic: 'mails' } };
  return inPieces(prng, encodeHead({ ...head, isBinary: prng.chance(0.5) }, BODY.length), Buffer.from(BODY));
};

const Http2Frame = { data: 0, headers: 1, settings: 4 } as const;
const Http2Flag = { none: 0, endStream: 1, endHeaders: 4 } as const;

function http2Frame(type: number, flags: number, stream: number, payload: Buffer): Buffer {
  const head = Buffer.from([0, payload.length >> 8, payload.length & 255, type, flags, 0, 0, 0, stream]);
  return Buffer.concat([head, payload]);
}

export const grpc: Script = (prng) => {
  const headers = {
    ':method': 'POST',
    ':scheme': 'http',
    ':authority': '127.0.0.1',
    ':path': `/apache.rocketmq.v2.MessagingService/${prng.pick(['QueryRoute', 'Telemetry', 'Unknown'])}`,
    'content-type': 'application/grpc',
  };
  // HPACK's form of a literal header that enters no table.
  const literal = (text: string): number[] => [text.length, ...Buffer.from(text)];
  const block = Object.entries(headers).flatMap(([name, value]) => [0, ...literal(name), ...literal(value)]);
  return inPieces(
    prng,
    Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'),
    http2Frame(Http2Frame.settings, Http2Flag.none, 0, Buffer.alloc(0)),
    http2Frame(Http2Frame.headers, Http2Flag.endHeaders, 1, Buffer.from(block)),
    http2Frame(Http2Frame.data, prng.pick([Http2Flag.none, Http2Flag.endStream]), 1, grpcFrame(new Uint8Array(0))),
  );
};
