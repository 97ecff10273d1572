/** Two faults may overlap only when their classes differ, because faults of one class interfere with each other. */
type FaultClass = 'network' | 'process' | 'clock' | 'disk' | 'damage' | 'members';

/**
 * Which faults may overlap with this one. `gentle`: only faults that neither take a replica away nor prevent writes.
 * Otherwise this fault might have no effect, or endanger more copies than the guarantees allow. `reachable`: only
 * network and clock faults.
 */
type Company = 'anything' | 'reachable' | 'gentle' | 'nobody';

export interface FaultKind {
  readonly name: string;
  /** Command line name that selects several related faults. */
  readonly family: string;
  readonly class: FaultClass;
  readonly company: Company;
  readonly gentle?: true;
  /** Range of the fault's duration, ms. */
  readonly holdMs: readonly [number, number];
  readonly what: string;
  /** How the run proves that the fault took effect. */
  readonly evidence: string;
}

const DROPPED = 'packets that nftables counted';
const KILLED = 'the signal each process ended by, and its new process id';

const kind = (
  name: string,
  family: string,
  faultClass: FaultClass,
  company: Company,
  holdMs: readonly [number, number],
  what: string,
  evidence: string,
): FaultKind => ({ name, family, class: faultClass, company, holdMs, what, evidence });

/** The only list of faults: the command line, the schedule, `--list` and README.md depend on it. */
export const FAULTS: readonly FaultKind[] = [
  kind(
    'halves',
    'partition',
    'network',
    'anything',
    [2_000, 6_000],
    'one replica apart, at times with a client',
    DROPPED,
  ),
  kind(
    'isolate',
    'partition',
    'network',
    'anything',
    [2_000, 6_000],
    'one replica sees nobody, no client either',
    DROPPED,
  ),
  kind(
    'bridge',
    'partition',
    'network',
    'anything',
    [2_000, 6_000],
    'two replicas see each other only through a third',
    DROPPED,
  ),
  kind('ring', 'partition', 'network', 'anything', [2_000, 6_000], 'each replica is heard by one other only', DROPPED),
  kind(
    'one-way',
    'partition',
    'network',
    'anything',
    [2_000, 6_000],
    'one replica hears and is not heard, or the other way',
    DROPPED,
  ),
  {
    ...kind('loss', 'loss', 'network', 'anything', [2_000, 6_000], '5–30 % of all packets between replicas', DROPPED),
    gentle: true,
  },
  {
    ...kind(
      'delay',
      'delay',
      'network',
      'anything',
      [2_000, 6_000],
      "a replica's packets late and out of order",
      'packets that the relay reordered',
    ),
    gentle: true,
  },
  kind(
    'new-address',
    'address',
    'network',
    'gentle',
    [2_000, 4_000],
    'a replica goes on under another address, its name leads there; killed before, or as it runs',
    'the two addresses, and that it answers at the new one',
  ),
  kind('kill-one', 'kill', 'process', 'anything', [200, 3_000], 'kill -9 of one', KILLED),
  kind('kill-majority', 'kill', 'process', 'reachable', [200, 3_000], 'kill -9 of two at once', KILLED),
  kind('kill-all', 'kill', 'process', 'reachable', [200, 3_000], 'kill -9 of all three at once', KILLED),
  kind(
    'pause',
    'pause',
    'process',
    'anything',
    [1_500, 6_000],
    'SIGSTOP, later SIGCONT',
    'state T in /proc, and later not',
  ),
  kind(
    'rolling-restart',
    'restart',
    'process',
    'gentle',
    [0, 0],
    'SIGTERM, one after the other',
    'exit code 0 of each, and its new process id',
  ),
  {
    ...kind(
      'clock',
      'clock',
      'clock',
      'anything',
      [3_000, 6_000],
      'wall clock of one an hour ahead or behind',
      "the time in the replica's answers",
    ),
    gentle: true,
  },
  kind(
    'disk-full',
    'disk',
    'disk',
    'gentle',
    [2_000, 6_000],
    'no room on one volume, or on all',
    'free bytes of the file system',
  ),
  kind(
    'fsync-error',
    'disk',
    'disk',
    'gentle',
    [5_000, 5_000],
    'EIO from every sync; the bytes are not durable',
    "the shim's count, and exit code 1",
  ),
  kind(
    'write-error',
    'disk',
    'disk',
    'gentle',
    [5_000, 5_000],
    'EIO from one write, truncate or rename in some',
    "the shim's count, and exit code 1",
  ),
  kind(
    'short-write',
    'disk',
    'disk',
    'gentle',
    [2_000, 5_000],
    'half of a write, without an error',
    "the shim's count",
  ),
  kind(
    'torn-write',
    'power',
    'disk',
    'gentle',
    [5_000, 5_000],
    'some sectors of a log write, then no power',
    "the shim's count, and SIGKILL",
  ),
  kind(
    'power-loss',
    'power',
    'process',
    'reachable',
    [200, 2_000],
    'of one: kill -9, and what it had not synced is gone',
    `${KILLED}; what was reverted`,
  ),
  kind(
    'power-loss-all',
    'power',
    'process',
    'reachable',
    [200, 2_000],
    'the same of all three at once',
    `${KILLED}; what was reverted`,
  ),
  kind(
    'bit-flip',
    'damage',
    'damage',
    'nobody',
    [0, 1_000],
    'in files of a stopped replica',
    'the bytes before and after',
  ),
  kind(
    'truncate',
    'damage',
    'damage',
    'nobody',
    [0, 1_000],
    'a file of a stopped replica is cut, or the end of its log when all have stopped',
    'its size before and after',
  ),
  kind(
    'membership',
    'members',
    'members',
    'gentle',
    [500, 2_000],
    'a fourth replica is added and one is removed, under load',
    "the commands' answers",
  ),
];

export function faultKind(name: string): FaultKind {
  const found = FAULTS.find((each) => each.name === name);
  if (found === undefined) throw new Error(`no fault ${name}`);
  return found;
}

/** Whether the two faults may overlap. */
export function goTogether(left: FaultKind, right: FaultKind): boolean {
  const allows = (a: FaultKind, b: FaultKind): boolean =>
    a.company === 'anything' ||
    (a.company === 'gentle' && b.gentle === true) ||
    (a.company === 'reachable' && ['network', 'clock'].includes(b.class));
  return left.class !== right.class && allows(left, right) && allows(right, left);
}

/**
 * @param text `all`, or a comma-separated list of names and families
 * @returns names in the order of the list above
 * @throws Error that names the unknown words
 */
export function parseFaults(text: string): string[] {
  const words = text.split(',').map((word) => word.trim());
  const unknown = words.filter(
    (word) => word !== 'all' && !FAULTS.some(({ name, family }) => name === word || family === word),
  );
  if (unknown.length > 0) throw new Error(`no such fault: ${unknown.join(', ')}; --list names them`);
  return FAULTS.filter(({ name, family }) =>
    words.some((word) => word === 'all' || word === name || word === family),
  ).map(({ name }) => name);
}
