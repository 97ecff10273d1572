/**
 * Measures compressed segments, and prints JSON lines.
 *
 *   node bench/segments.ts size [--rate 100] [--size 200]                                  bytes on disk for each job
 *   node bench/segments.ts speed [--segment-mib 1024]                                      latency during a compression; a drain
 *   node bench/segments.ts long [--segment-mib 1024] [--segments 20] [--volume-mib 6144]   start, copy and restore of a long log
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { measureLong } from './segments/long.ts';
import { measureSize } from './segments/size.ts';
import { measureSpeed } from './segments/speed.ts';
import { MIB } from './segments/support.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rate: { type: 'string', default: '100' },
    size: { type: 'string', default: '200' },
    'segment-mib': { type: 'string', default: '1024' },
    segments: { type: 'string', default: '20' },
    'volume-mib': { type: 'string', default: '6144' },
  },
});

function countOf(name: keyof typeof values): number {
  const count = Number(values[name]);
  if (!Number.isInteger(count) || count < 1)
    throw new Error(`--${name}: ${values[name]} is not a whole number above 0`);
  return count;
}

const mode = positionals.join(' ');
const segmentBytes = countOf('segment-mib') * MIB;
const dir = mkdtempSync(join(tmpdir(), 'ledgermq-segments-'));
try {
  if (mode === 'size') await measureSize(dir, { rate: countOf('rate'), size: countOf('size') });
  else if (mode === 'speed') await measureSpeed(dir, segmentBytes);
  else if (mode === 'long')
    await measureLong(dir, { segmentBytes, segments: countOf('segments'), volumeBytes: countOf('volume-mib') * MIB });
  else throw new Error(`unknown measurement "${mode}": use size, speed or long`);
} finally {
  rmSync(dir, { recursive: true, force: true });
}
