/** Probes of what this machine can do without a broker. Rates are in MB/s, 10⁶ bytes each. */
import { randomFillSync } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { crc32 } from '../../base/crc.ts';
import type { DiskFile } from '../../io/disk.ts';
import { NodeDisk } from '../../io/node/disk.ts';
import { LOCAL_HOST } from '../local/local-cluster.ts';
import { longSleep } from '../process/long-sleep.ts';
import { round } from './load.ts';

const WRITERS = 3;
const LARGE_WRITE_BYTES = 1024 * 1024;
const SMALL_WRITE_BYTES = 64 * 1024;
const CHUNK_BYTES = 256 * 1024;
/** More than the caches of a core, so that the copies reach the memory. */
const COPIED_BYTES = 64 * 1024 * 1024;

/** Three writers at once, each with one durable write in flight; the rates are their sum. */
export interface DiskLimit {
  readonly write_bytes: number;
  /** Into a sparse file, as a growing log does. */
  readonly holes_mb_per_s: number;
  /** Into the same blocks again. */
  readonly written_mb_per_s: number;
}

export interface Limits {
  readonly large_writes: DiskLimit;
  readonly small_writes: DiskLimit;
  /** One TCP connection, with both ends in one thread. */
  readonly loopback_mb_per_s: number;
  /** One core that copies bytes and computes their checksum. */
  readonly core_mb_per_s: number;
}

/** @param seconds duration of each of the four probes of the disk; the other two take half as long */
export async function measureLimits(dir: string, seconds: number, maxFileBytes: number): Promise<Limits> {
  return {
    large_writes: await diskLimit(dir, LARGE_WRITE_BYTES, seconds, maxFileBytes),
    small_writes: await diskLimit(dir, SMALL_WRITE_BYTES, seconds, maxFileBytes),
    loopback_mb_per_s: await loopbackLimit(seconds / 2),
    core_mb_per_s: await coreLimit(seconds / 2),
  };
}

function mbPerS(bytes: number, startMs: number): number {
  return round(bytes / 1000 / (performance.now() - startMs), 2);
}

/** Writes as the log does, with the best durable mode that the directory has. */
async function diskLimit(dir: string, writeBytes: number, seconds: number, maxFileBytes: number): Promise<DiskLimit> {
  const disk = new NodeDisk();
  // Random, because some disks compress, or do not store zeros.
  const bytes = randomFillSync(disk.allocateAligned(writeBytes));
  const files: DiskFile[] = [];
  /** @returns the number of writes of each file, and their rate */
  const writeAll = async (
    blockOf: (writer: number, write: number) => number | null,
  ): Promise<{ counts: number[]; rate: number }> => {
    const startMs = performance.now();
    const counts = await Promise.all(
      files.map(async (file, writer) => {
        for (let count = 0; ; count++) {
          const block = blockOf(writer, count);
          if (block === null || (count > 0 && performance.now() - startMs >= seconds * 1000)) return count;
          await file.write(bytes, block * writeBytes);
        }
      }),
    );
    return { counts, rate: mbPerS(counts.reduce((sum, count) => sum + count) * writeBytes, startMs) };
  };
  try {
    const blocks = Math.floor(maxFileBytes / writeBytes);
    for (let writer = 0; writer < WRITERS; writer++) {
      const file = await disk.open(join(dir, `probe-${writer}`), { access: 'readwrite', create: true, durable: true });
      files.push(file);
      await file.truncate(blocks * writeBytes);
    }
    const holes = await writeAll((_, write) => (write < blocks ? write : null));
    const written = await writeAll((writer, write) => write % (holes.counts[writer] as number));
    return { write_bytes: writeBytes, holes_mb_per_s: holes.rate, written_mb_per_s: written.rate };
  } finally {
    for (const file of files) {
      await file.close();
      await disk.remove(file.path);
    }
  }
}

async function loopbackLimit(seconds: number): Promise<number> {
  const chunk = Buffer.alloc(CHUNK_BYTES, 0x61);
  const server = createServer((socket) => {
    const pump = (): void => void socket.write(chunk, (error) => error ?? setImmediate(pump));
    // The reader ends the probe by resetting the connection.
    socket.on('error', () => undefined);
    pump();
  });
  await once(server.listen(0, LOCAL_HOST), 'listening');
  const { promise: flowing, resolve, reject } = Promise.withResolvers<void>();
  let received = 0;
  const count = (bytes: number): boolean => {
    received += bytes;
    resolve();
    return true;
  };
  const { port } = server.address() as AddressInfo;
  const reader = connect({ host: LOCAL_HOST, port, onread: { buffer: Buffer.alloc(CHUNK_BYTES), callback: count } });
  reader.on('error', reject);
  try {
    await flowing;
    const startMs = performance.now();
    await longSleep(seconds * 1000);
    return mbPerS(received, startMs);
  } finally {
    reader.destroy();
    server.close();
  }
}

async function coreLimit(seconds: number): Promise<number> {
  const source = Buffer.alloc(COPIED_BYTES, 0x61);
  const target = Buffer.alloc(CHUNK_BYTES);
  const startMs = performance.now();
  let bytes = 0;
  do {
    for (let at = 0; at < COPIED_BYTES; at += CHUNK_BYTES) {
      source.copy(target, 0, at, at + CHUNK_BYTES);
      crc32(target);
    }
    bytes += COPIED_BYTES;
    // Lets a stop signal through.
    await nextTurn();
  } while (performance.now() - startMs < seconds * 1000);
  return mbPerS(bytes, startMs);
}
