import { encodingOf } from '../../base/text-encoding.ts';

const LF = 0x0a;
const CR = 0x0d;
const BYTE_ORDER_MARKS = [Buffer.from([0xef, 0xbb, 0xbf]), Buffer.from([0xff, 0xfe]), Buffer.from([0xfe, 0xff])];

/** A stream, or the blocks that one had. */
export type Bytes = Iterable<Buffer | string> | AsyncIterable<Buffer | string>;

export class LineTooLong extends Error {
  override name = 'LineTooLong';
}

/**
 * Reads lines as unchanged bytes; they end with LF or CR LF. Only UTF-16 is converted to UTF-8, because its line ends
 * have two bytes. node:readline is not suitable: it replaces invalid UTF-8, and also ends a line at U+2028, which JSON
 * may contain.
 * @throws Error of the stream; LineTooLong
 */
export async function* readLines(input: Bytes, maxBytes = Number.POSITIVE_INFINITY): AsyncGenerator<Buffer> {
  let chunks: Buffer[] = [];
  const next = (): Buffer => {
    const line = Buffer.concat(chunks);
    chunks = [];
    return line.subarray(0, line.at(-1) === CR ? -1 : undefined);
  };
  for await (const block of withoutMark(input)) {
    let from = 0;
    for (let end = block.indexOf(LF); end !== -1; end = block.indexOf(LF, from)) {
      chunks.push(block.subarray(from, end));
      yield next();
      from = end + 1;
    }
    if (from < block.length) chunks.push(block.subarray(from));
    if (chunks.reduce((sum, chunk) => sum + chunk.length, 0) > maxBytes)
      throw new LineTooLong(`the line has more than ${maxBytes} bytes`);
  }
  if (chunks.length > 0) yield next();
}

/**
 * Detects the encoding from the first bytes and removes the byte order mark. Does not wait for more input than a mark
 * needs.
 */
async function* withoutMark(input: Bytes): AsyncGenerator<Buffer> {
  let head: Buffer | null = Buffer.alloc(0);
  let decode = (bytes: Buffer): Buffer => bytes;
  for await (const chunk of input) {
    const block = Buffer.from(chunk as Buffer);
    if (head === null) {
      yield decode(block);
      continue;
    }
    head = Buffer.concat([head, block]);
    if (isPartOfMark(head)) continue;
    const { encoding, markBytes } = encodingOf(head);
    if (encoding !== 'utf-8') {
      const decoder = new TextDecoder(encoding, { ignoreBOM: true });
      decode = (bytes) => Buffer.from(decoder.decode(bytes, { stream: true }));
    }
    yield decode(head.subarray(markBytes));
    head = null;
  }
  if (head !== null && head.length > 0) yield head;
}

function isPartOfMark(head: Buffer): boolean {
  return BYTE_ORDER_MARKS.some((mark) => head.length < mark.length && mark.subarray(0, head.length).equals(head));
}
