import type { UnauthenticatedConnection } from '../../../io/admission.ts';
import type { ByteStream, ByteStreamHandlers } from '../../../io/byte-stream.ts';
import { RequestCode, type RequestName, ResponseCode } from './codes.ts';
import { encodeHead, type Frame, FrameError, FrameFlag, FrameReader } from './frame.ts';

/** The content of a response, or of a request to a client. */
export interface Answer {
  /** Default: SUCCESS. */
  readonly code?: ResponseCode;
  readonly remark?: string;
  readonly fields?: Readonly<Record<string, string>>;
  /** Must not change afterwards. A text is sent as UTF-8. */
  readonly body?: Uint8Array | string;
}

export interface ConnectionOptions {
  readonly maxFrameBytes: number;
  readonly unauthenticated: UnauthenticatedConnection;
  /** Called in the order of the requests. Must not reject. null: the request gets no response. */
  readonly serve: (frame: Frame, connection: RemotingConnection) => Promise<Answer | null>;
  /** The client is disconnected because of what it has sent, or has not read. */
  readonly onRefused: (reason: string) => void;
}

/**
 * Nothing more is read from a client that has this many unanswered requests. A consumer has one for each of its queues.
 */
export const MAX_OPEN_REQUESTS = 16_384;
/** Likewise for the size of these requests, and for that of the answers which the client has not read. */
export const MAX_OPEN_BYTES = 8 * 1024 * 1024;
/** Pulls that were waiting are answered even if the client reads nothing. Beyond this size, it is disconnected. */
export const MAX_UNREAD_BYTES = 128 * 1024 * 1024;
/**
 * The limits on open requests and unread answers until a request is admitted. A refusal is many times larger than a
 * small request.
 */
export const MAX_UNADMITTED_REQUESTS = 16;
export const MAX_UNADMITTED_BYTES = 64 * 1024;
/** RocketMQ 5.3.3. Clients use only the features that a broker of this version has. */
const VERSION = 479;

/** The connection of one client. Requests are served concurrently, and answered in any order. */
export class RemotingConnection implements ByteStreamHandlers {
  /** `host:port` of the client. */
  readonly remoteAddress: string;
  readonly localAddress: string;
  readonly isEncrypted: boolean;
  readonly #stream: ByteStream;
  readonly #options: ConnectionOptions;
  readonly #reader: FrameReader;
  readonly #closeListeners = new Set<() => void>();
  #openRequests = 0;
  #openBytes = 0;
  #nextOpaque = 0;
  /** The format of the client's last request. */
  #isBinary = false;
  #isAdmitted = false;
  #isPaused = false;
  #isEnding = false;
  /** Since the last endIfQuiet(). */
  #hadTraffic = true;
  #isClosed = false;

  constructor(stream: ByteStream, options: ConnectionOptions) {
    this.remoteAddress = stream.remoteAddress;
    this.localAddress = stream.localAddress;
    this.isEncrypted = stream.isEncrypted;
    this.#stream = stream;
    this.#options = options;
    this.#reader = new FrameReader(options.maxFrameBytes);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get isAdmitted(): boolean {
    return this.#isAdmitted;
  }

  /**
   * Calls `listener` when the connection has closed; at once if it has already.
   * @returns a function that unsubscribes it
   */
  whenClosed(listener: () => void): () => void {
    if (this.#isClosed) listener();
    else this.#closeListeners.add(listener);
    return () => this.#closeListeners.delete(listener);
  }

  /** Sends a one-way request to the client. */
  notify(name: RequestName, content: Pick<Answer, 'fields' | 'body'>): void {
    this.#nextOpaque = (this.#nextOpaque + 1) | 0;
    this.#write(RequestCode[name], FrameFlag.oneWay, this.#nextOpaque, this.#isBinary, content);
  }

  /** The client may use this server: the limits for unauthenticated connections no longer apply. */
  admit(): void {
    if (this.#isAdmitted) return;
    this.#isAdmitted = true;
    this.#options.unauthenticated.leave();
    if (this.#isPaused) this.#read();
  }

  /** Closes the connection as soon as no request is open. */
  end(): void {
    this.#isEnding = true;
    this.#read();
  }

  /** Closes the connection if no request is open, and nothing was received or sent since the last call. */
  endIfQuiet(): void {
    if (!this.#hadTraffic && this.#openRequests === 0) this.end();
    this.#hadTraffic = false;
  }

  onData(bytes: Buffer): void {
    this.#hadTraffic = true;
    if (!this.#options.unauthenticated.take(bytes.length)) {
      this.#refuse('clients that have not logged in have sent too many bytes');
      return;
    }
    this.#reader.push(bytes);
    this.#read();
  }

  onDrain(): void {
    this.#read();
  }

  onClose(): void {
    this.#isClosed = true;
    this.#options.unauthenticated.leave();
    for (const listener of this.#closeListeners) listener();
    this.#closeListeners.clear();
  }

  get #isFull(): boolean {
    const maxRequests = this.#isAdmitted ? MAX_OPEN_REQUESTS : MAX_UNADMITTED_REQUESTS;
    const maxUnreadBytes = this.#isAdmitted ? MAX_OPEN_BYTES : MAX_UNADMITTED_BYTES;
    return (
      this.#openRequests >= maxRequests ||
      this.#openBytes >= MAX_OPEN_BYTES ||
      this.#stream.bufferedBytes >= maxUnreadBytes
    );
  }

  /** Also runs after the connection has closed: a client may leave right after its last one-way send. */
  #read(): void {
    try {
      while (!this.#isFull) {
        const bufferedBytes = this.#reader.bufferedBytes;
        const frame = this.#reader.next();
        if (frame === null) break;
        this.#serve(frame, bufferedBytes - this.#reader.bufferedBytes);
      }
    } catch (error) {
      if (!(error instanceof FrameError)) throw error;
      this.#refuse(`the client does not speak RocketMQ's remoting protocol, or exceeds its limits: ${error.message}`);
      return;
    }
    if (this.#isEnding && this.#openRequests === 0) this.#stream.end();
    if (this.#isPaused === this.#isFull) return;
    this.#isPaused = !this.#isPaused;
    if (this.#isPaused) this.#stream.pause();
    else this.#stream.resume();
  }

  #serve(frame: Frame, sizeBytes: number): void {
    const { flag, opaque, isBinary } = frame;
    // All requests to clients are one-way, but some clients answer them.
    if ((flag & FrameFlag.response) !== 0) {
      this.#options.unauthenticated.release(sizeBytes);
      return;
    }
    this.#isBinary = isBinary;
    this.#openRequests++;
    this.#openBytes += sizeBytes;
    void this.#options.serve(frame, this).then((answer) => {
      this.#openRequests--;
      this.#openBytes -= sizeBytes;
      this.#options.unauthenticated.release(sizeBytes);
      if (answer !== null && (flag & FrameFlag.oneWay) === 0)
        this.#write(answer.code ?? ResponseCode.SUCCESS, FrameFlag.response, opaque, isBinary, answer);
      if (this.#isPaused || this.#isEnding) this.#read();
    });
  }

  #write(
    code: number,
    flag: number,
    opaque: number,
    isBinary: boolean,
    { remark = '', fields = {}, body }: Answer,
  ): void {
    if (this.#isClosed) return;
    this.#hadTraffic = true;
    const bytes = typeof body === 'string' ? Buffer.from(body) : body;
    this.#stream.write(
      encodeHead(
        { isBinary, code, language: 'JAVA', version: VERSION, opaque, flag, remark, fields },
        bytes?.length ?? 0,
      ),
    );
    if (bytes !== undefined && bytes.length > 0) this.#stream.write(bytes);
    if (this.#stream.bufferedBytes > MAX_UNREAD_BYTES)
      this.#refuse(`the client has not read ${MAX_UNREAD_BYTES} bytes of answers`);
  }

  #refuse(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#options.onRefused(reason);
    this.#stream.destroy();
  }
}
