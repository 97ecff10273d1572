import type { IncomingMessage } from 'node:http';
import type { HostShares } from '../../../gateway/http-jobs/host-shares.ts';
import { LedgerError } from '../../../protocol/errors.ts';

export const tooLarge = (maxBytes: number): LedgerError =>
  new LedgerError(
    'MESSAGE_TOO_LARGE',
    `the body has more than ${maxBytes} bytes (setting maxMessageBytes): store it elsewhere, and send its address`,
  );

/** The body of one request. */
export class Upload {
  readonly #request: IncomingMessage;
  readonly #all: HostShares;
  readonly #host: string;
  readonly #chunks: Buffer[] = [];
  #bytes = 0;
  #received: ((chunk: Buffer) => void) | null = null;
  /** Why read() has given up. */
  refusal: LedgerError | null = null;

  /** @param all the bytes of all bodies whose requests are not answered yet */
  constructor(request: IncomingMessage, all: HostShares, host: string) {
    this.#request = request;
    this.#all = all;
    this.#host = host;
  }

  /** @returns null if the body is refused, or its connection has closed before its end */
  read(maxBytes: number): Promise<Uint8Array | null> {
    const request = this.#request;
    return new Promise((resolve) => {
      this.#received = (chunk) => {
        if (this.#bytes + chunk.length > maxBytes) this.refusal = tooLarge(maxBytes);
        else if (!this.#all.take(this.#host, chunk.length))
          this.refusal = new LedgerError(
            'BUSY',
            `too many bytes are in open HTTP requests, of which a broker allows ${this.#all.capacity}`,
          );
        else {
          this.#bytes += chunk.length;
          this.#chunks.push(chunk);
          return;
        }
        this.release();
        resolve(null);
      };
      if (request.destroyed) resolve(null);
      request.on('data', this.#received);
      request.once('end', () => resolve(joined(this.#chunks.splice(0))));
      request.once('close', () => resolve(null));
    });
  }

  /** Also ends the reading: a request whose thread has ended is answered during its upload. Safe to repeat. */
  release(): void {
    if (this.#received !== null) this.#request.off('data', this.#received);
    this.#all.give(this.#host, this.#bytes);
    this.#bytes = 0;
    this.#chunks.length = 0;
  }
}

/** In memory of its own, which can move to the thread. Buffer.concat() would use a pool, all of which is copied. */
function joined(chunks: readonly Buffer[]): Uint8Array {
  const bytes = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, at);
    at += chunk.length;
  }
  return bytes;
}
