import type { Timer } from '../../io/clock.ts';
import type { Io } from '../../io/io.ts';
import type { DatagramSocket } from '../../io/net.ts';

/** A broker announces its IP address for this long after its start. By then name servers have it. */
export const ANNOUNCE_MS = 120_000;
/**
 * Announcements are frequent at first. The interval then is a tenth of the time since the start, which makes about 60
 * in all.
 */
const MIN_INTERVAL_MS = 100;
const INTERVAL_SHARE = 0.1;

/**
 * Sends the announcements of a starting broker to the discovery address. When all brokers have moved at once, no name
 * leads to any of them, but a load balancer does. It binds each source port to one broker, possibly the sender itself,
 * so each announcement has a new socket.
 */
export class Discovery {
  readonly #io: Pick<Io, 'clock' | 'net'>;
  readonly #host: string;
  readonly #announce: (socket: DatagramSocket) => void;
  readonly #startedMs: number;
  #socket: DatagramSocket | null = null;
  #timer: Timer | null = null;
  #isStopped = false;

  /** @param host address to bind */
  constructor(io: Pick<Io, 'clock' | 'net'>, host: string, announce: (socket: DatagramSocket) => void) {
    this.#io = io;
    this.#host = host;
    this.#announce = announce;
    this.#startedMs = io.clock.monotonicMs();
    void this.#round();
  }

  /** Safe to repeat. */
  stop(): void {
    this.#isStopped = true;
    if (this.#timer !== null) this.#io.clock.clearTimer(this.#timer);
    void this.#socket?.close();
    this.#timer = null;
    this.#socket = null;
  }

  async #round(): Promise<void> {
    const { clock, net } = this.#io;
    // A socket that cannot be opened is like a lost datagram.
    const socket = await net.listenDatagrams(this.#host, 0, () => undefined).catch(() => null);
    // The former socket stayed open until now, because its datagram may have waited for a name lookup.
    void this.#socket?.close();
    this.#socket = socket;
    if (this.#isStopped) {
      this.stop();
      return;
    }
    if (socket !== null) this.#announce(socket);
    const intervalMs = Math.max(MIN_INTERVAL_MS, (clock.monotonicMs() - this.#startedMs) * INTERVAL_SHARE);
    this.#timer = clock.setTimer(intervalMs, () => void this.#round());
  }
}
