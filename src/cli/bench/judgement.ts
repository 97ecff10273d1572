/** Compares a row with the limits of the machine, and names its bottleneck. */
import type { Limits } from './limits.ts';
import { round } from './load.ts';
import type { Usage } from './usage.ts';

const REPLICAS = 3;
/**
 * From this share of a probe's rate on, the resource counts as exhausted: the probes run alone, and drift by this much.
 */
const NEAR_LIMIT = 0.7;
/** From this share of the time on, cores or an event loop count as fully used. */
const FULLY_BUSY = 0.85;
/** From this many cores on that are idle because of the disk, the row counts as waiting for it. */
const WAITING_CORES = 0.25;

/** What the machine must do for each message of a row. */
export interface Work {
  /** The probe that writes as this row does; null: the row writes no messages. */
  readonly writes: 'small_writes' | 'large_writes' | null;
  /** How often a message crosses loopback. */
  readonly hops: number;
  /** How many processes copy it and check its checksum. */
  readonly passes: number;
}

/** Messages per second that each resource would allow if it were the only cost. */
export interface Ceilings {
  readonly disk: number | null;
  readonly network: number;
  readonly processor: number;
}

export interface Judgement {
  readonly bottleneck: 'disk' | 'processor' | 'network' | 'unclear';
  readonly evidence: string;
}

export function ceilingsOf(work: Work, limits: Limits, cores: number, messageBytes: number): Ceilings {
  const messages = (mbPerS: number): number => Math.round((mbPerS * 1e6) / messageBytes);
  return {
    // The log of the report is new, so it grows into holes.
    disk: work.writes === null ? null : messages(limits[work.writes].holes_mb_per_s / REPLICAS),
    network: messages(limits.loopback_mb_per_s / work.hops),
    // Each pass is in one thread, so more cores than passes do not help.
    processor: messages((limits.core_mb_per_s * Math.min(cores, work.passes)) / work.passes),
  };
}

export function percent(share: number): string {
  return `${Math.round(share * 100)}%`;
}

/**
 * Of the exhausted resources, the most used is the bottleneck. If none is exhausted, the row waits: for the disk if the
 * system says so.
 * @param hostCores the cores that the shares of `usage` refer to
 */
export function judge(rate: number, ceilings: Ceilings, usage: Usage, hostCores: number): Judgement {
  if (rate === 0) return { bottleneck: 'unclear', evidence: 'no message got through' };
  const { cpu, io_wait: ioWait, busiest_loop: loop } = usage;
  const disk = ceilings.disk === null ? 0 : rate / ceilings.disk;
  const network = rate / ceilings.network;
  const loopName = loop?.of === 'load' ? 'the load generator' : 'a replica';
  const signs: readonly (readonly [Judgement['bottleneck'], used: number, exhaustedFrom: number, evidence: string])[] =
    [
      ['disk', disk, NEAR_LIMIT, `the rate is ${percent(disk)} of the disk's limit`],
      ['network', network, NEAR_LIMIT, `the rate is ${percent(network)} of loopback's limit`],
      ['processor', cpu ?? 0, FULLY_BUSY, `the cores are ${percent(cpu ?? 0)} busy`],
      [
        'processor',
        loop?.cpu ?? 0,
        FULLY_BUSY,
        `the event loop of ${loopName} uses ${percent(loop?.cpu ?? 0)} of a core`,
      ],
    ];
  const exhausted = signs.filter(([, used, from]) => used >= from).toSorted(([, left], [, right]) => right - left);
  const [first] = exhausted;
  if (first !== undefined)
    return { bottleneck: first[0], evidence: exhausted.map(([, , , evidence]) => evidence).join('; ') };
  if (ioWait === null)
    return {
      bottleneck: 'unclear',
      evidence: 'nothing is exhausted, and this system does not show waiting for the disk',
    };
  if (ioWait * hostCores >= WAITING_CORES)
    return {
      bottleneck: 'disk',
      evidence: `nothing is exhausted, but the cores wait for the disk ${percent(ioWait)} of the time`,
    };
  return {
    bottleneck: 'unclear',
    evidence: 'nothing is exhausted, and the cores hardly wait for the disk: the processes wait for each other',
  };
}

/**
 * Bytes that a replica wrote for each acknowledged byte of a body. null: not known, as on a file system in memory,
 * which counts none.
 */
export function writtenPerByte(usage: Usage, acknowledgedBytes: number): number | null {
  return usage.written_bytes === null || usage.written_bytes === 0 || acknowledgedBytes === 0
    ? null
    : round(usage.written_bytes / acknowledgedBytes, 2);
}
