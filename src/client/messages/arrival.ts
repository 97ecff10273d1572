/** Messages that use less than this fraction of the memory that they keep alive are copied out of it. */
const SPARSE = 0.5;
/**
 * The fraction to use when a memory bound is reached. It copies a little more than necessary, so that the next finished
 * message does not reach the bound again.
 */
const TIDY_SPARSE = 0.75;

/** The memory of one answer. It cannot be freed until the last of its messages is done. */
export class Arrival {
  /** Size of the answer and of its decompressed bodies. */
  sizeBytes: number;
  /** Number of its messages that are not done, and the bytes that they need by themselves. */
  messages = 0;
  messageBytes = 0;

  constructor(sizeBytes: number) {
    this.sizeBytes = sizeBytes;
  }

  get heldBytes(): number {
    return this.messages === 0 ? 0 : this.sizeBytes;
  }
  get isSparse(): boolean {
    return this.messageBytes < this.sizeBytes * SPARSE;
  }
  /** Whether to copy messages out of this memory when a memory bound is reached. */
  get isWorthTidying(): boolean {
    return this.messageBytes < this.sizeBytes * TIDY_SPARSE;
  }
}

/**
 * Copies a small answer into memory of its own. It is a view of everything that its socket had read, or of Node's pool
 * of buffers, and would keep up to 64 KiB alive.
 */
export function compact(raw: Uint8Array): Uint8Array {
  return raw.length < raw.buffer.byteLength * SPARSE ? new Uint8Array(raw) : raw;
}

/**
 * For messages that may be kept for long: copies each into memory of its own if together they are a small part of the
 * received bytes.
 */
export function detachFew(
  messages: readonly { readonly sizeBytes: number; detach(): void }[],
  arrivedBytes: number,
): void {
  let messageBytes = 0;
  for (const { sizeBytes } of messages) messageBytes += sizeBytes;
  if (messageBytes < arrivedBytes * SPARSE) for (const message of messages) message.detach();
}
