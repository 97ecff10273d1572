/*
 * A frame of RocketMQ's remoting protocol. Integers are big-endian.
 *
 *   length of the rest u32 | format of the header u8 | length of the header u24 | header | body
 *
 * The header is JSON (format 0), or binary (format 1):
 *
 *   code i16 | language u8 | version i16 | opaque i32 | flag i32 | remark: length i32, text |
 *   length of the fields i32 | (name: length i16, text | value: length i32, text)…
 */

/** A request or a response. */
export interface Frame {
  readonly isBinary: boolean;
  /** A RequestCode, or in a response a ResponseCode. */
  readonly code: number;
  /** One of LANGUAGES. */
  readonly language: string;
  /** Position of the sender's release in RocketMQ's list of releases. */
  readonly version: number;
  /** Chosen by the sender of a request, and repeated in the response. */
  readonly opaque: number;
  /** Bits of FrameFlag. */
  readonly flag: number;
  readonly remark: string;
  readonly fields: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

export const FrameFlag = { response: 1, oneWay: 2 } as const;

/** In the order of their numbers in binary headers. */
export const LANGUAGES: readonly string[] =
  'JAVA CPP DOTNET PYTHON DELPHI ERLANG RUBY OTHER HTTP GO PHP OMS RUST NODE_JS'.split(' ');

/** Holds the 32 KiB of a message's properties, even if JSON escapes each byte. */
export const MAX_HEADER_BYTES = 256 * 1024;
export const MAX_FIELDS = 128;

const LENGTH_BYTES = 4;
const PREFIX_BYTES = 8;
const JSON_FORMAT = 0;
const BINARY_FORMAT = 1;
/** Each chunk costs an object, so many small ones are joined. */
const MAX_CHUNKS = 1_024;
const EMPTY: Buffer = Buffer.alloc(0);

/** The bytes are not a frame. The next frame cannot be found after this, so the connection must end. */
export class FrameError extends Error {}

/**
 * Cuts a byte stream into frames. Its memory grows only with the bytes that have arrived, whatever length a frame
 * claims.
 */
export class FrameReader {
  readonly #maxFrameBytes: number;
  #bytes = EMPTY;
  /** Where the next frame begins in #bytes. */
  #at = 0;
  /** Arrived after #bytes. They are joined only when a frame is complete, so that a large frame is copied once. */
  #chunks: Buffer[] = [];
  #bufferedBytes = 0;

  constructor(maxFrameBytes: number) {
    this.#maxFrameBytes = maxFrameBytes;
  }

  /** Bytes that next() has not returned yet. */
  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  /** Frames are views of `bytes`, which must not change afterwards. */
  push(bytes: Buffer): void {
    if (this.#bufferedBytes === 0) {
      this.#bytes = bytes;
      this.#at = 0;
    } else if (this.#chunks.push(bytes) >= MAX_CHUNKS) this.#join();
    this.#bufferedBytes += bytes.length;
  }

  /** @returns null until the next frame is complete @throws FrameError */
  next(): Frame | null {
    if (!this.#has(LENGTH_BYTES)) return null;
    const sizeBytes = LENGTH_BYTES + this.#bytes.readUInt32BE(this.#at);
    if (sizeBytes < PREFIX_BYTES || sizeBytes > this.#maxFrameBytes)
      throw new FrameError(`a frame has ${sizeBytes} bytes; allowed are ${PREFIX_BYTES} to ${this.#maxFrameBytes}`);
    if (!this.#has(sizeBytes)) return null;
    const frame = decodeFrame(this.#bytes, this.#at, this.#at + sizeBytes);
    this.#at += sizeBytes;
    this.#bufferedBytes -= sizeBytes;
    // A silent connection must not hold on to its last frame.
    if (this.#bufferedBytes === 0) this.#bytes = EMPTY;
    return frame;
  }

  /** Whether so many bytes have arrived. If so, they are in #bytes afterwards. */
  #has(sizeBytes: number): boolean {
    if (this.#bufferedBytes < sizeBytes) return false;
    if (this.#bytes.length - this.#at < sizeBytes) this.#join();
    return true;
  }

  #join(): void {
    this.#bytes = Buffer.concat([this.#bytes.subarray(this.#at), ...this.#chunks]);
    this.#at = 0;
    this.#chunks = [];
  }
}

function decodeFrame(bytes: Buffer, from: number, to: number): Frame {
  const format = bytes[from + LENGTH_BYTES];
  const headerBytes = bytes.readUIntBE(from + LENGTH_BYTES + 1, 3);
  const bodyAt = from + PREFIX_BYTES + headerBytes;
  if (bodyAt > to) throw new FrameError('a header is longer than its frame');
  if (headerBytes > MAX_HEADER_BYTES)
    throw new FrameError(`a header has ${headerBytes} bytes; the limit is ${MAX_HEADER_BYTES}`);
  const body = bodyAt === to ? EMPTY : bytes.subarray(bodyAt, to);
  if (format === JSON_FORMAT) return decodeJson(bytes.toString('utf8', from + PREFIX_BYTES, bodyAt), body);
  if (format === BINARY_FORMAT) return decodeBinary(bytes.subarray(from + PREFIX_BYTES, bodyAt), body);
  throw new FrameError('a header is neither JSON nor binary');
}

function decodeJson(text: string, body: Buffer): Frame {
  let header: unknown;
  try {
    header = JSON.parse(text);
  } catch {
    throw new FrameError('a header is not valid JSON');
  }
  if (!isObject(header)) throw new FrameError('a header is not a JSON object');
  const { code, language, version = 0, opaque = 0, flag = 0, remark, extFields } = header;
  if (!isInt32(code) || !isInt32(version) || !isInt32(opaque) || !isInt32(flag))
    throw new FrameError('code, version, opaque and flag of a header must be integers of 32 bits');
  return {
    isBinary: false,
    code,
    language: typeof language === 'string' && LANGUAGES.includes(language) ? language : 'OTHER',
    version,
    opaque,
    flag,
    remark: typeof remark === 'string' ? remark : '',
    fields: textFields(extFields ?? {}),
    body,
  };
}

/** Some clients write numbers and booleans where the protocol has texts. */
function textFields(fields: unknown): Record<string, string> {
  if (!isObject(fields)) throw new FrameError('extFields of a header is not a JSON object');
  let count = 0;
  for (const name in fields) {
    if (++count > MAX_FIELDS) throw new FrameError(`a header has more than ${MAX_FIELDS} fields`);
    const value = fields[name];
    if (typeof value === 'string') continue;
    if (value === null) delete fields[name];
    else if (typeof value === 'object') throw new FrameError('a field of a header is a list or an object');
    else fields[name] = String(value);
  }
  return fields as Record<string, string>;
}

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
const isInt32 = (value: unknown): value is number => typeof value === 'number' && (value | 0) === value;

function decodeBinary(header: Buffer, body: Buffer): Frame {
  let at = 0;
  const skip = (sizeBytes: number): number => {
    if (sizeBytes < 0 || at + sizeBytes > header.length) throw new FrameError('a binary header ends within a value');
    at += sizeBytes;
    return at - sizeBytes;
  };
  const int = (sizeBytes: number): number => header.readIntBE(skip(sizeBytes), sizeBytes);
  const text = (lengthBytes: number): string => header.toString('utf8', skip(int(lengthBytes)), at);
  const code = int(2);
  const language = LANGUAGES[int(1)] ?? 'OTHER';
  const version = int(2);
  const opaque = int(4);
  const flag = int(4);
  const remark = text(4);
  if (int(4) !== header.length - at) throw new FrameError('the fields of a binary header do not end with it');
  const fields: [string, string][] = [];
  while (at < header.length)
    if (fields.push([text(2), text(4)]) > MAX_FIELDS)
      throw new FrameError(`a header has more than ${MAX_FIELDS} fields`);
  return { isBinary: true, code, language, version, opaque, flag, remark, fields: Object.fromEntries(fields), body };
}

/** Encodes all of a frame but its body, which the caller sends behind it without a copy. */
export function encodeHead(frame: Omit<Frame, 'body'>, bodyBytes: number): Buffer {
  const head = frame.isBinary ? binaryHead(frame) : jsonHead(frame);
  head.writeUInt32BE(head.length - LENGTH_BYTES + bodyBytes, 0);
  head[LENGTH_BYTES] = frame.isBinary ? BINARY_FORMAT : JSON_FORMAT;
  head.writeUIntBE(head.length - PREFIX_BYTES, LENGTH_BYTES + 1, 3);
  return head;
}

function jsonHead({ code, language, version, opaque, flag, remark, fields }: Omit<Frame, 'body'>): Buffer {
  const text = JSON.stringify({
    code,
    language,
    version,
    opaque,
    flag,
    remark: remark === '' ? undefined : remark,
    extFields: fields,
  });
  const head = Buffer.allocUnsafe(PREFIX_BYTES + Buffer.byteLength(text));
  head.write(text, PREFIX_BYTES);
  return head;
}

function binaryHead({ code, language, version, opaque, flag, remark, fields }: Omit<Frame, 'body'>): Buffer {
  const entries = Object.entries(fields);
  const fieldsBytes = entries.reduce(
    (sum, [name, value]) => sum + 2 + Buffer.byteLength(name) + 4 + Buffer.byteLength(value),
    0,
  );
  const head = Buffer.allocUnsafe(PREFIX_BYTES + 2 + 1 + 2 + 4 + 4 + 4 + Buffer.byteLength(remark) + 4 + fieldsBytes);
  let at = PREFIX_BYTES;
  const int = (value: number, sizeBytes: number): void => {
    at = head.writeIntBE(value, at, sizeBytes);
  };
  const text = (value: string, lengthBytes: number): void => {
    const sizeBytes = head.write(value, at + lengthBytes);
    int(sizeBytes, lengthBytes);
    at += sizeBytes;
  };
  int(code, 2);
  int(LANGUAGES.indexOf(language), 1);
  int(version, 2);
  int(opaque, 4);
  int(flag, 4);
  text(remark, 4);
  int(fieldsBytes, 4);
  for (const [name, value] of entries) {
    text(name, 2);
    text(value, 4);
  }
  return head;
}
