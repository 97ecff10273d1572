import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { RequestCode, type RequestName } from '../../../../src/gateway/rocketmq/remoting/codes.ts';
import { encodeHead, type Frame, FrameFlag, FrameReader } from '../../../../src/gateway/rocketmq/remoting/frame.ts';
import { parseProperties } from '../../../../src/gateway/rocketmq/remoting/properties.ts';

export interface ClientOptions {
  readonly isBinary?: boolean;
  /** Default: JAVA. */
  readonly language?: string;
  /** Default: that of 5.3.3. */
  readonly version?: number;
  readonly tls?: boolean;
  /** Of each request. */
  readonly remark?: string;
  readonly login?: readonly [user: string, secret: string];
}

export type TestFields = Readonly<Record<string, string | number | bigint | boolean>>;
/** An object is sent as JSON. */
export type TestBody = Buffer | string | object;

/** Sends single requests of the remoting protocol. */
export class TestClient {
  /** Requests from the server. */
  readonly notified: Frame[] = [];
  readonly socket: Socket;
  readonly #options: ClientOptions;
  readonly #open = new Map<number, PromiseWithResolvers<Frame>>();
  #opaque = 0;

  constructor(port: number, options: ClientOptions = {}) {
    const address = { host: '127.0.0.1', port };
    const reader = new FrameReader(2 ** 30);
    this.#options = options;
    this.socket = options.tls ? connectTls({ ...address, rejectUnauthorized: false }) : connect(address);
    this.socket.on('error', () => undefined);
    this.socket.on('close', () => {
      for (const { reject } of this.#open.values()) reject(new Error('the connection has closed'));
    });
    this.socket.on('data', (bytes: Buffer) => {
      reader.push(bytes);
      for (let frame = reader.next(); frame !== null; frame = reader.next()) {
        if ((frame.flag & FrameFlag.response) === 0) this.notified.push(frame);
        else this.#open.get(frame.opaque)?.resolve(frame);
      }
    });
  }

  async ask(name: RequestName | number, fields: TestFields = {}, body: TestBody = ''): Promise<Frame> {
    const answer = Promise.withResolvers<Frame>();
    const opaque = this.#write(name, 0, fields, body);
    this.#open.set(opaque, answer);
    return answer.promise.finally(() => this.#open.delete(opaque));
  }

  /** Sends a one-way request. */
  tell(name: RequestName, fields: TestFields = {}, body: TestBody = ''): void {
    this.#write(name, FrameFlag.oneWay, fields, body);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.socket.destroyed) await once(this.socket.destroy(), 'close');
  }

  #write(name: RequestName | number, flag: number, given: TestFields, content: TestBody): number {
    const { isBinary = false, language = 'JAVA', version = 479, remark = '', login } = this.#options;
    const body = Buffer.isBuffer(content)
      ? content
      : Buffer.from(typeof content === 'string' ? content : JSON.stringify(content));
    const fields = Object.fromEntries(Object.entries(given).map(([field, value]) => [field, String(value)]));
    if (login !== undefined) {
      fields['AccessKey'] = login[0];
      const signed = createHmac('sha1', login[1]);
      for (const field of Object.keys(fields).sort((a, b) => (a < b ? -1 : 1))) signed.update(fields[field] as string);
      fields['Signature'] = signed.update(body).digest('base64');
    }
    const code = typeof name === 'number' ? name : RequestCode[name];
    const head = { isBinary, code, language, version, opaque: ++this.#opaque, flag, remark, fields };
    this.socket.write(Buffer.concat([encodeHead(head, body.length), body]));
    return head.opaque;
  }
}

export interface StoredMessage {
  readonly bodyCrc: number;
  readonly queueId: number;
  readonly flag: number;
  readonly queueOffset: number;
  readonly commitLogOffset: bigint;
  readonly sysFlag: number;
  readonly bornTimeMs: number;
  readonly bornHost: string;
  readonly storeTimeMs: number;
  readonly storeHost: string;
  readonly reconsumeTimes: number;
  readonly body: string;
  readonly topic: string;
  readonly properties: Readonly<Record<string, string>>;
}

/** Reads messages as RocketMQ's clients do. */
export function decodeMessages(bytes: Buffer): StoredMessage[] {
  if (bytes.length === 0) return [];
  const host = (at: number): string => `${bytes.subarray(at, at + 4).join('.')}:${bytes.readInt32BE(at + 4)}`;
  const topicAt = 88 + bytes.readInt32BE(84);
  const propertiesAt = topicAt + 1 + bytes.readInt8(topicAt);
  const end = propertiesAt + 2 + bytes.readInt16BE(propertiesAt);
  if (bytes.readInt32BE(0) !== end || bytes.readUInt32BE(4) !== 0xdaa320a7) throw new Error('this is not a message');
  const message = {
    bodyCrc: bytes.readInt32BE(8),
    queueId: bytes.readInt32BE(12),
    flag: bytes.readInt32BE(16),
    queueOffset: Number(bytes.readBigInt64BE(20)),
    commitLogOffset: bytes.readBigInt64BE(28),
    sysFlag: bytes.readInt32BE(36),
    bornTimeMs: Number(bytes.readBigInt64BE(40)),
    bornHost: host(48),
    storeTimeMs: Number(bytes.readBigInt64BE(56)),
    storeHost: host(64),
    reconsumeTimes: bytes.readInt32BE(72),
    body: bytes.toString('utf8', 88, topicAt),
    topic: bytes.toString('utf8', topicAt + 1, propertiesAt),
    properties: Object.fromEntries(parseProperties(bytes.toString('utf8', propertiesAt + 2, end))),
  };
  return [message, ...decodeMessages(bytes.subarray(end))];
}
