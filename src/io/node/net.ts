import type {
  AddressHints,
  DatagramHandler,
  DatagramSocket,
  FrameConnection,
  FrameHandlers,
  Listener,
  Net,
  NetTls,
  SocketBounds,
  StreamConnection,
  StreamHandlers,
} from '../net.ts';
import type { Scheduler } from '../scheduler.ts';
import { listenDatagrams } from './datagrams.ts';
import { DialTls } from './dial-tls.ts';
import { dialFrames, listenFrames } from './frames.ts';
import { NodeScheduler } from './scheduler.ts';
import { dialStream, listenStream } from './streams.ts';

/** Network of a real process: TCP for streams, WebSocket for frames, UDP for datagrams. */
export class NodeNet implements Net {
  readonly #tls: NetTls;
  readonly #dialTls: DialTls;
  readonly #scheduler: Scheduler;
  readonly #hints: AddressHints | undefined;

  /** @param dialTls for addresses that begin with wss:// */
  constructor(
    tls: NetTls = {},
    dialTls: DialTls = new DialTls(),
    scheduler: Scheduler = new NodeScheduler(),
    hints?: AddressHints,
  ) {
    this.#tls = tls;
    this.#dialTls = dialTls;
    this.#scheduler = scheduler;
    this.#hints = hints;
  }

  withTls(tls: NetTls): Net {
    const dialTls =
      tls.trusted === undefined
        ? this.#dialTls
        : new DialTls({ ca: tls.trusted, isPartialChainTrusted: true }, 'caFile');
    return new NodeNet(tls, dialTls, this.#scheduler, this.#hints);
  }

  withHints(hints: AddressHints): Net {
    return new NodeNet(this.#tls, this.#dialTls, this.#scheduler, hints);
  }

  listenDatagrams(host: string, port: number, onDatagram: DatagramHandler): Promise<DatagramSocket> {
    return listenDatagrams(host, port, onDatagram);
  }

  listenStream(
    host: string,
    port: number,
    accept: (connection: StreamConnection) => StreamHandlers,
  ): Promise<Listener> {
    return listenStream(host, port, accept, this.#tls.peers);
  }

  dialStream(host: string, port: number, handlers: StreamHandlers): StreamConnection {
    return dialStream(host, port, handlers, this.#tls.peers?.mode, this.#hints);
  }

  listenFrames(
    host: string,
    port: number,
    maxFrameBytes: number,
    accept: (connection: FrameConnection) => FrameHandlers,
    bounds?: SocketBounds,
  ): Promise<Listener> {
    return listenFrames(this.#scheduler, host, port, maxFrameBytes, accept, bounds, this.#tls.clients);
  }

  dialFrames(url: string, maxFrameBytes: number, handlers: FrameHandlers): FrameConnection {
    return dialFrames(url, maxFrameBytes, handlers, this.#dialTls, this.#hints);
  }
}
