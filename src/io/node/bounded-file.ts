import { closeSync, openSync, readSync } from 'node:fs';

/** The most that a file with settings, contexts, credentials or certificates may have. */
const MAX_SETTINGS_BYTES = 1024 * 1024;

/**
 * Reads a file that a user names. It may be a pipe or a device, so its size is known only by reading.
 * @throws Error of the file system, or for a larger file
 */
export function readBoundedFile(path: string, maxBytes = MAX_SETTINGS_BYTES): Buffer {
  const bytes = Buffer.allocUnsafe(maxBytes + 1);
  const fd = openSync(path, 'r');
  try {
    for (let sizeBytes = 0; sizeBytes <= maxBytes;) {
      const read = readSync(fd, bytes, sizeBytes, bytes.length - sizeBytes, null);
      if (read === 0) return Buffer.from(bytes.subarray(0, sizeBytes));
      sizeBytes += read;
    }
    throw new Error(`${path} has more than ${maxBytes} bytes, the maximum`);
  } finally {
    closeSync(fd);
  }
}
