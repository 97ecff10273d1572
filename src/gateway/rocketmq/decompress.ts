import { promisify } from 'node:util';
import { unzip, zstdDecompress } from 'node:zlib';
import { LedgerError } from '../../protocol/errors.ts';

/** `zlib` also reads gzip. */
const CODECS = { zlib: promisify(unzip), zstd: promisify(zstdDecompress) };

/**
 * Clients compress large bodies. The cluster stores them as they were, so that every client can read them, and
 * compresses batches itself.
 * @throws LedgerError MESSAGE_TOO_LARGE, CORRUPT_BATCH
 */
export async function decompressed(body: Uint8Array, codec: keyof typeof CODECS, maxBytes: number): Promise<Buffer> {
  try {
    return await CODECS[codec](body, { maxOutputLength: maxBytes });
  } catch (error) {
    const isLarge = (error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE';
    if (isLarge) throw new LedgerError('MESSAGE_TOO_LARGE', `the uncompressed body has more than ${maxBytes} bytes`);
    throw new LedgerError('CORRUPT_BATCH', `the body cannot be decompressed: ${(error as Error).message}`);
  }
}
