import { GrpcError, GrpcStatus } from '../grpc.ts';

/** In front of each message of gRPC: a flag for compression, and the size of the message (32 bits, big-endian). */
const HEADER_BYTES = 5;

/** Puts the header in front of a message. */
export function grpcFrame(message: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(HEADER_BYTES + message.length);
  frame[0] = 0;
  frame.writeUInt32BE(message.length, 1);
  frame.set(message, HEADER_BYTES);
  return frame;
}

/** Cuts the bytes of a call into messages. */
export class GrpcFrameReader {
  readonly #maxBytes: number;
  #chunks: Buffer[] = [];
  #bytes = 0;
  /** Size of the next frame; 0 while its header is incomplete. */
  #wanted = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Whether a message is incomplete. */
  get isInside(): boolean {
    return this.#bytes > 0;
  }

  /** @returns the messages that are complete now @throws GrpcError */
  push(chunk: Buffer): Uint8Array[] {
    this.#chunks.push(chunk);
    this.#bytes += chunk.length;
    const messages: Uint8Array[] = [];
    while (this.#bytes >= HEADER_BYTES) {
      if (this.#wanted === 0) this.#wanted = HEADER_BYTES + this.#sizeOf(this.#joined());
      if (this.#bytes < this.#wanted) break;
      const bytes = this.#joined();
      messages.push(bytes.subarray(HEADER_BYTES, this.#wanted));
      this.#bytes -= this.#wanted;
      this.#chunks = this.#bytes === 0 ? [] : [bytes.subarray(this.#wanted)];
      this.#wanted = 0;
    }
    return messages;
  }

  #joined(): Buffer {
    if (this.#chunks.length > 1) this.#chunks = [Buffer.concat(this.#chunks, this.#bytes)];
    return this.#chunks[0] as Buffer;
  }

  #sizeOf(bytes: Buffer): number {
    if (bytes[0] !== 0)
      throw new GrpcError(
        GrpcStatus.unimplemented,
        'the request is compressed as a whole, which this server does not support',
      );
    const size = bytes.readUInt32BE(1);
    if (size > this.#maxBytes)
      throw new GrpcError(
        GrpcStatus.resourceExhausted,
        `the request has ${size} bytes; the limit is ${this.#maxBytes}`,
      );
    return size;
  }
}
