const SLAB_BYTES = 64 * 1024;
const LARGEST_SHARED_BYTES = SLAB_BYTES / 8;

let slab = new ArrayBuffer(SLAB_BYTES);
let usedBytes = 0;

/**
 * Copies bytes for the network. Small copies are views of shared slabs, as the data of Node's sockets is: memory of its
 * own for each message costs an allocation outside of V8's heap. No part of a slab is handed out twice, so receivers
 * may keep their views.
 */
export function wireCopy(bytes: Uint8Array): Uint8Array {
  const sizeBytes = bytes.length;
  if (sizeBytes > LARGEST_SHARED_BYTES) return new Uint8Array(bytes);
  if (usedBytes + sizeBytes > SLAB_BYTES) {
    slab = new ArrayBuffer(SLAB_BYTES);
    usedBytes = 0;
  }
  const copy = new Uint8Array(slab, usedBytes, sizeBytes);
  copy.set(bytes);
  // Keeps copies aligned, so that a run doesn't depend on where the seeds before it have left the slab.
  usedBytes += (sizeBytes + 7) & ~7;
  return copy;
}
