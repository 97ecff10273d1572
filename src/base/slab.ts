/**
 * A queued frame keeps its slab alive. It does the same to a slab of Node's buffer pool, from which `ws` takes its
 * header, so ours are as large as those. `Buffer.poolSize` is not read, because an application may change it.
 */
const SLAB_BYTES = 64 * 1024;
const LARGEST_SHARED_BYTES = 2048;

let slab = new ArrayBuffer(0);
let usedBytes = 0;

/**
 * Zeroed memory for a frame that is written and dropped. Small sizes are views of a shared slab, because memory of its
 * own takes an allocation outside of V8's heap, which costs more than encoding the frame. No part of a slab is handed
 * out twice.
 */
export function shortLivedBytes(sizeBytes: number): Uint8Array {
  if (sizeBytes > LARGEST_SHARED_BYTES) return new Uint8Array(sizeBytes);
  if (usedBytes + sizeBytes > slab.byteLength) {
    slab = new ArrayBuffer(SLAB_BYTES);
    usedBytes = 0;
  }
  const bytes = new Uint8Array(slab, usedBytes, sizeBytes);
  // Aligned like memory of its own, so that no caller's behaviour depends on the calls before it.
  usedBytes += (sizeBytes + 7) & ~7;
  return bytes;
}
