export type Command = readonly [program: string, ...args: string[]];

/** One command of a suite. The release check remembers by its name that it has passed. */
export interface Check {
  readonly name: string;
  readonly command: Command;
  readonly env?: Readonly<Record<string, string>>;
  /** Set if the command runs vitest: the pattern of the titles that must not be skipped. */
  readonly titles?: string;
}

export interface Suite {
  /** Folders and files. A test file belongs to the suite that names its innermost path. */
  readonly tests?: readonly string[];
  /** The command that gets the test files as arguments, in place of `npm test --`. */
  readonly testCommand?: Command;
  /** They run after the tests. */
  readonly checks?: readonly Check[];
  /** The Debian packages that it needs. No compiler or interpreter is among them: Debian's are too old. */
  readonly packages?: readonly string[];
  /** Installs what Debian does not have. */
  readonly install?: Command;
  /** Each test file fills two cores, so only one runs at a time. */
  readonly isSerial?: true;
  /**
   * It has no timeouts and installs nothing, so it runs at the lowest priority while other suites wait for their
   * processes.
   */
  readonly isBackground?: true;
}

export function script(name: string, ...args: string[]): Check {
  return { name: [name, ...args].join(' '), command: ['npm', 'run', '-s', name, '--', ...args] };
}

interface Seeds {
  readonly first: number;
  readonly blocks: number;
  readonly perBlock: number;
}

const startsOf = ({ first, blocks, perBlock }: Seeds): number[] =>
  Array.from({ length: blocks }, (_, at) => first + at * perBlock);

export function simulatorSeeds(seeds: Seeds): Check[] {
  return startsOf(seeds).map((start) => script('sim', '--start', String(start), '--seeds', String(seeds.perBlock)));
}

/** @param file a test file that reads TEST_SEEDS */
export function testSeeds(file: string, seeds: Seeds): Check[] {
  const titles = 'seed \\d+';
  return startsOf(seeds).map((start) => {
    const range = `${start}-${start + seeds.perBlock - 1}`;
    return {
      name: `${file} ${range}`,
      command: ['npm', 'test', '--', file, '-t', titles],
      env: { TEST_SEEDS: range },
      titles,
    };
  });
}
