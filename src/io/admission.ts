/**
 * Bytes of open calls that each unauthenticated connection may have. Enough for a first call, whatever the others do.
 */
const OWN_BYTES = 64 * 1024;
/** Further bytes of all unauthenticated connections together: the first call of a connection may be a large one. */
const SHARED_BYTES = 64 * 1024 * 1024;

/** One connection, from its start until it is admitted or closed. After that, it has no limits here. */
export interface UnauthenticatedConnection {
  /** Counts bytes of an open call. @returns false if there is no capacity for them */
  take(bytes: number): boolean;
  release(bytes: number): void;
  /** The connection was admitted or closed. */
  leave(): void;
}

/**
 * Limits the connections on which no call has been admitted yet, so that clients without a login cannot use up sockets
 * and memory.
 */
export class Admission {
  readonly #maxUnauthenticated: number;
  /** The function that closes each unauthenticated connection, oldest first. */
  readonly #connections = new Map<UnauthenticatedConnection, () => void>();
  #sharedBytes = 0;

  constructor(maxUnauthenticated: number) {
    this.#maxUnauthenticated = maxUnauthenticated;
  }

  /**
   * At the limit, the oldest connection is closed. A client with a login is admitted with its first call, so it leaves
   * soon.
   */
  enter(close: () => void): UnauthenticatedConnection {
    const [oldest] = this.#connections;
    if (oldest !== undefined && this.#connections.size >= this.#maxUnauthenticated) {
      oldest[0].leave();
      oldest[1]();
    }
    let heldBytes = 0;
    const hold = (bytes: number): boolean => {
      if (!this.#connections.has(connection)) return true;
      const sharedBytes = this.#sharedBytes + Math.max(bytes, OWN_BYTES) - Math.max(heldBytes, OWN_BYTES);
      if (sharedBytes > SHARED_BYTES) return false;
      this.#sharedBytes = sharedBytes;
      heldBytes = bytes;
      return true;
    };
    const connection: UnauthenticatedConnection = {
      take: (bytes) => hold(heldBytes + bytes),
      release: (bytes) => void hold(heldBytes - bytes),
      leave: () => {
        hold(0);
        this.#connections.delete(connection);
      },
    };
    this.#connections.set(connection, close);
    return connection;
  }
}
