import { once } from 'node:events';
import { constants, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import { TLSSocket } from 'node:tls';
import { type GrpcCall, GrpcError, type GrpcMethod, GrpcStatus } from '../grpc.ts';
import type { GrpcConnection } from './grpc-connection.ts';
import { GrpcFrameReader, grpcFrame } from './grpc-frames.ts';

const ANSWER_HEADERS = { ':status': 200, 'content-type': 'application/grpc' } as const;
const UNIT_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };

/** Memory of an open stream, roughly. */
const STREAM_BYTES = 4_096;
/** A longer timer would fire at once. Clients give their telemetry streams deadlines of a century. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/** One call on its HTTP/2 stream. */
export class Http2Call implements GrpcCall {
  readonly #stream: ServerHttp2Stream;
  readonly #headers: IncomingHttpHeaders;
  readonly #maxRequestBytes: number;
  readonly #connection: GrpcConnection;
  #unauthenticatedBytes = 0;
  #isExpired = false;
  #ended: AbortController | null = null;

  constructor(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    maxRequestBytes: number,
    connection: GrpcConnection,
  ) {
    this.#connection = connection;
    this.#stream = stream;
    this.#headers = headers;
    this.#maxRequestBytes = maxRequestBytes;
  }

  get remoteAddress(): string {
    return this.#connection.remoteAddress;
  }

  get isEncrypted(): boolean {
    return this.#stream.session?.socket instanceof TLSSocket;
  }

  get timeoutMs(): number {
    const [, value, unit] = /^(\d{1,8})([HMSmun])$/.exec(this.metadata('grpc-timeout') ?? '') ?? [];
    return unit === undefined ? Number.POSITIVE_INFINITY : Number(value) * (UNIT_MS[unit] as number);
  }

  get signal(): AbortSignal {
    if (this.#ended === null) {
      const ended = new AbortController();
      this.#ended = ended;
      if (this.#isOver) ended.abort();
      else this.#stream.once('close', () => ended.abort());
    }
    return this.#ended.signal;
  }

  async received(): Promise<boolean> {
    const stream = this.#stream;
    // Some clients cancel a call when they have read all that they need.
    if (!stream.closed) await new Promise((resolve) => stream.once('close', resolve));
    return stream.writableFinished && !this.#isExpired && this.#connection.wasRead();
  }

  metadata(name: string): string | undefined {
    const value = this.#headers[name];
    return Array.isArray(value) ? value[0] : value;
  }

  admit(): void {
    this.#connection.unauthenticated?.leave();
    this.#connection.unauthenticated = null;
  }

  /**
   * Counts the call of an unauthenticated connection until its stream closes.
   * @returns false if there is no capacity for it
   */
  open(): boolean {
    const { unauthenticated } = this.#connection;
    if (unauthenticated === null) return true;
    this.#stream.once('close', () => unauthenticated.release(this.#unauthenticatedBytes));
    return this.#take(STREAM_BYTES + JSON.stringify(this.#headers).length);
  }

  async serve(method: GrpcMethod): Promise<void> {
    const stream = this.#stream;
    this.#watchDeadline();
    if (method.kind === 'unary') {
      const answer = await method.answer(await this.#onlyRequest(), this);
      if (this.#start()) stream.end(grpcFrame(answer));
      return;
    }
    for await (const answer of method.answer(this.#requests(), this)) {
      if (!this.#start()) return;
      if (!stream.write(grpcFrame(answer))) await this.#drained();
    }
    if (this.#start()) stream.end();
    // Further requests would stay in memory until the client ends its side.
    stream.resume();
  }

  /** Ends the call with a status other than `ok`. */
  fail(error: GrpcError): void {
    const stream = this.#stream;
    if (this.#isOver) return;
    const status = { 'grpc-status': String(error.status), 'grpc-message': asHeader(error.message) };
    if (stream.headersSent) {
      stream.removeAllListeners('wantTrailers');
      stream.once('wantTrailers', () => stream.sendTrailers(status));
      stream.end();
    } else stream.respond({ ...ANSWER_HEADERS, ...status }, { endStream: true });
    // The rest of the request is not read.
    stream.resume();
  }

  get #isOver(): boolean {
    return this.#isExpired || this.#stream.destroyed || this.#stream.closed;
  }

  #watchDeadline(): void {
    const { timeoutMs } = this;
    if (timeoutMs > MAX_TIMER_MS) return;
    const timer = setTimeout(() => this.#expire(timeoutMs), timeoutMs);
    this.#stream.once('close', () => clearTimeout(timer));
  }

  /** Also closes the client's side of the stream, which a hung client or its proxy would leave open. */
  #expire(timeoutMs: number): void {
    const stream = this.#stream;
    // A status would wait behind an answer that the client does not read.
    if (stream.writableEnded || stream.writableLength > 0) stream.close(constants.NGHTTP2_CANCEL);
    else {
      this.fail(
        new GrpcError(GrpcStatus.deadlineExceeded, `the call has not ended within its grpc-timeout of ${timeoutMs} ms`),
      );
      // Node sends trailers in a later turn, and a reset would overtake them.
      if (stream.sentHeaders['grpc-status'] === undefined)
        stream.once('wantTrailers', () => setImmediate(() => stream.close()));
      else stream.close();
    }
    this.#isExpired = true;
    this.#ended?.abort();
  }

  #take(bytes: number): boolean {
    if (this.#connection.unauthenticated?.take(bytes) === false) return false;
    this.#unauthenticatedBytes += bytes;
    return true;
  }

  /** @throws GrpcError */
  #counted(chunk: Buffer): Buffer {
    if (this.#take(chunk.length)) return chunk;
    throw new GrpcError(
      GrpcStatus.resourceExhausted,
      'clients that have not logged in yet have too many unfinished requests; try again',
    );
  }

  /** Sends the headers of the answer before its first message. @returns false if the client has gone */
  #start(): boolean {
    const stream = this.#stream;
    if (this.#isOver) return false;
    if (stream.headersSent) return true;
    stream.respond(ANSWER_HEADERS, { waitForTrailers: true });
    stream.once('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
    return true;
  }

  async #drained(): Promise<void> {
    const { signal } = this;
    if (!signal.aborted) await once(this.#stream, 'drain', { signal }).catch(() => undefined);
  }

  /** Most calls have one request. Events are much cheaper than an iterator. */
  #onlyRequest(): Promise<Uint8Array> {
    const stream = this.#stream;
    const reader = new GrpcFrameReader(this.#maxRequestBytes);
    const requests: Uint8Array[] = [];
    return new Promise((resolve, reject) => {
      stream.on('data', (chunk: Buffer) => {
        try {
          requests.push(...reader.push(this.#counted(chunk)));
          if (requests.length > 1)
            throw new GrpcError(GrpcStatus.invalidArgument, 'the call has more than one request');
        } catch (error) {
          stream.removeAllListeners('data');
          reject(error);
        }
      });
      let hasEnded = false;
      stream.once('end', () => {
        hasEnded = true;
        const [only] = requests;
        if (reader.isInside) reject(incomplete());
        else if (only === undefined) reject(new GrpcError(GrpcStatus.invalidArgument, 'the call has no request'));
        else resolve(only);
      });
      stream.once('close', () => {
        if (!hasEnded) reject(new GrpcError(GrpcStatus.cancelled, 'the client has ended the call'));
      });
    });
  }

  async *#requests(): AsyncGenerator<Uint8Array> {
    const reader = new GrpcFrameReader(this.#maxRequestBytes);
    // The answer may still be sent after the last request was read.
    for await (const chunk of this.#stream.iterator({ destroyOnReturn: false }))
      yield* reader.push(this.#counted(chunk as Buffer));
    if (reader.isInside) throw incomplete();
  }
}

const incomplete = (): GrpcError => new GrpcError(GrpcStatus.invalidArgument, 'the last request is incomplete');

/** Only printable ASCII is allowed in a header; gRPC writes other bytes and `%` as in addresses. */
function asHeader(text: string): string {
  return text.replace(/[^ -$&-~]+/g, (part) => encodeURIComponent(part));
}
