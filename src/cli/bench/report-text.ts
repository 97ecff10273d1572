import { counted } from '../../base/counted.ts';
import type { DurableMode } from '../../io/node/platform.ts';
import { grouped } from '../output/output.ts';
import { percent } from './judgement.ts';
import type { DiskLimit } from './limits.ts';
import type { BenchResult } from './load.ts';
import { plot } from './plot.ts';
import { LOW_RATE, MESSAGE_BYTES, type Report, type Row, type Watched } from './report.ts';

const DURABLE_WRITES: Readonly<Record<DurableMode, string>> = {
  direct: 'O_DIRECT and O_DSYNC',
  dsync: 'O_DSYNC',
  fdatasync: 'write and fdatasync',
};
const IN_MEMORY: ReadonlySet<string | null> = new Set(['tmpfs', 'ramfs']);
/** Interrupts and the kernel's own threads stay below this share of the cores. */
const DISTURBED = 0.2;
/** A machine that stands still for this share of the time has these pauses in its p99. */
const PAUSED = 0.01;
/** A row may pass the disk's limit a little, because it waits for two replicas of three. */
const ABOVE_LIMIT = 1.2;
const UNKNOWN = '-';

/** The report for people. */
export function reportText(report: Report): string {
  const warnings = warningsOf(report);
  const sections = [
    machineText(report),
    limitsText(report),
    rowsText(report),
    bottlenecksText(report),
    curveText(report),
    ...(warnings.length === 0 ? [] : [`Read with care\n${warnings.map((warning) => `  ${warning}\n`).join('')}`]),
  ];
  return sections.join('\n');
}

/** Lines of cells, with the first column on the left and the others aligned right. */
function table(lines: readonly (readonly string[])[]): string {
  const widthOf = (column: number): number => Math.max(...lines.map((cells) => cells[column]?.length ?? 0));
  const aligned = (cell: string, column: number): string =>
    column === 0 ? cell.padEnd(widthOf(0)) : cell.padStart(widthOf(column));
  return lines.map((cells) => `${`  ${cells.map(aligned).join('  ')}`.trimEnd()}\n`).join('');
}

function shown(share: number | null | undefined): string {
  return share === null || share === undefined ? UNKNOWN : percent(share);
}

function machineText({ machine }: Report): string {
  return `Machine
  ${machine.processor}, ${counted(machine.cores, 'core')}, ${(machine.memory_bytes / 2 ** 30).toFixed(1)} GiB
  ${machine.system}, Node ${machine.node}
  data in ${machine.directory} (${machine.file_system ?? 'unknown file system'}), synced by ${DURABLE_WRITES[machine.durable_writes]}
`;
}

function limitsText({ limits }: Report): string {
  const disk = (limit: DiskLimit): string[][] => {
    const name = `disk, three writers, ${grouped(limit.write_bytes / 1024)} KiB a write`;
    return [
      [`${name}, into holes`, grouped(limit.holes_mb_per_s)],
      [`${name}, into written blocks`, grouped(limit.written_mb_per_s)],
    ];
  };
  return `Limits of this machine, in MB/s\n${table([
    ...disk(limits.large_writes),
    ...disk(limits.small_writes),
    ['loopback, both ends in one thread', grouped(limits.loopback_mb_per_s)],
    ['one core, copy and checksum', grouped(limits.core_mb_per_s)],
  ])}`;
}

function figures(result: BenchResult): string[] {
  return [grouped(result.msgs_per_s), result.p50_ms.toFixed(2), result.p99_ms.toFixed(2)];
}

function rowsText({ rows, low_rate: lowRate, settings }: Report): string {
  const line = (row: Row): string[] => {
    const { disk, network, processor } = row.limit_msgs_per_s;
    // The latency of consuming is the time between two deliveries, which does not compare with the others.
    const measured = row.mode === 'consume' ? [grouped(row.msgs_per_s), UNKNOWN, UNKNOWN] : figures(row);
    const limit = (rate: number | null): string =>
      rate === null ? UNKNOWN : `${grouped(rate)} (${percent(row.msgs_per_s / rate)})`;
    return [row.name, ...measured, limit(disk), limit(network), limit(processor)];
  };
  const lines = [...rows.map(line), [`end to end at ${LOW_RATE}/s`, ...figures(lowRate)]];
  return `LedgerMQ: three replicas and the load on this machine, bodies of ${grouped(MESSAGE_BYTES)} bytes, flush ${settings.flush}, replication ${settings.replication}
${table([['', 'messages/s', 'p50 ms', 'p99 ms', 'disk limit', 'loopback limit', 'processor limit'], ...lines])}\
  A limit is the messages/s that this resource alone allows; in brackets, the share of it that the row reached.
`;
}

function bottlenecksText({ rows }: Report): string {
  const line = ({ name, bottleneck, usage, written_per_byte: written }: Row): string[] => [
    name,
    bottleneck,
    shown(usage.cpu),
    shown(usage.io_wait),
    shown(usage.busiest_loop?.cpu),
    written?.toFixed(2) ?? UNKNOWN,
  ];
  return `Bottlenecks
${table([['', 'bottleneck', 'cores busy', 'I/O wait', 'busiest event loop', 'written per byte'], ...rows.map(line)])}\
  Written per byte: bytes that a replica wrote to its disk for each acknowledged byte of a body.

${rows.map(({ name, evidence }) => `  ${name}: ${evidence}.\n`).join('')}`;
}

function curveText({ curve, rows }: Report): string {
  const peak = rows.at(-1) as Row;
  const points = [...curve, peak];
  const line = (point: Watched): string[] => [
    peak.msgs_per_s === 0 ? UNKNOWN : `${percent(point.msgs_per_s / peak.msgs_per_s)} of the peak`,
    ...figures(point),
    shown(point.usage.cpu),
    shown(point.usage.cpu_stolen),
  ];
  return `Latency against throughput, from send() to the handler: o p50, x p99, * both
${plot(points)}
${table([['', 'messages/s', 'p50 ms', 'p99 ms', 'cores busy', 'stolen'], ...points.map(line)])}\
  Stolen: the share of the time in which a hypervisor withheld the cores.
`;
}

/** What makes the figures less than they seem. */
export function warningsOf({ machine, settings, rows, low_rate: lowRate, curve }: Report): string[] {
  const results = [...rows, lowRate, ...curve];
  const others = Math.max(...rows.map(({ usage }) => usage.cpu_others ?? 0));
  const stolen = Math.max(...results.map(({ usage }) => usage.cpu_stolen ?? 0));
  const errors = results.reduce((sum, result) => sum + result.errors, 0);
  const isAboveLimit = rows.some(
    ({ msgs_per_s: rate, limit_msgs_per_s: { disk } }) => disk !== null && rate > ABOVE_LIMIT * disk,
  );
  const lacksCounters = rows.some(
    ({ usage }) => usage.io_wait === null || usage.busiest_loop === null || usage.written_bytes === null,
  );
  const warnings: readonly (readonly [boolean, string])[] = [
    [errors > 0, `${counted(errors, 'message')} failed.`],
    [
      IN_MEMORY.has(machine.file_system),
      `${machine.directory} is in memory, so no sync waits for a disk. Name a directory on a disk with --dir.`,
    ],
    [settings.flush !== 'sync', `With flush ${settings.flush}, acknowledgements do not wait for the disk.`],
    [
      others >= DISTURBED,
      `Other programs or virtual machines took up to ${percent(others)} of the cores. Repeat on an idle machine.`,
    ],
    [
      stolen >= PAUSED,
      `A hypervisor withheld the cores for up to ${percent(stolen)} of the time. The p99 of such a row includes its pauses.`,
    ],
    [isAboveLimit, "A row is faster than the disk's limit: the speed of the disk changes. Repeat with more --seconds."],
    [
      machine.cores < machine.host_cores,
      `Only ${machine.cores} of ${counted(machine.host_cores, 'core')} may be used, but busy cores and I/O wait refer to all.`,
    ],
    [lacksCounters, `"${UNKNOWN}" in the bottlenecks: this system lacks the counter, which Linux has in /proc.`],
  ];
  return warnings.filter(([applies]) => applies).map(([, text]) => text);
}
