/**
 * npm run seeds: CI always runs the same seeds, so it cannot find what they miss. This searches fresh ones, and keeps
 * those that fail for CI.
 */
import { randomInt } from 'node:crypto';
import { constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { seedsFrom } from './chosen.ts';
import { addFailed, readFailed } from './failed-list.ts';
import {
  type Failure,
  findScenarios,
  ROOT,
  replayCommand,
  runScenario,
  type Scenario,
  SIMULATOR,
} from './scenarios.ts';

const LIST = 'test/failed-seeds.txt';
/** Its scenario tests only this program. */
const OWN_TEST = 'test/integration/tools/seed-search.test.ts';
const USAGE = `npm run seeds              searches fresh seeds of all seeded tests at the lowest priority, until it is stopped
npm run seeds -- WORD…     only test files whose path has one of the words
npm run seeds -- --replay  runs the seeds that have failed before, as CI does

--runs N       ends after N runs of a test file, and keeps the normal priority
--list FILE    the list of failed seeds, instead of ${LIST}

Each failure is printed with the command that replays it, and joins the list. Exit code 1 if a seed failed.`;

/** Above the fixed seeds, and within nine digits. */
const FRESH_SEEDS = [1_000_000, 999_000_000] as const;
/**
 * A scenario's first run has one seed. The later ones have as many as fit into this time, so that the start of a
 * process matters little.
 */
const RUN_MS = 120_000;
const MAX_SEEDS_PER_RUN = 200;
/** The simulator covers the most, and gets this many times the time of another scenario. */
const SIMULATOR_SHARE = 10;
const MESSAGE_LINES = 6;

/** Scenarios that share their time. */
interface Rotation {
  readonly scenarios: Scenario[];
  readonly share: number;
  spentMs: number;
  seedCount: number;
}

const stopping = new AbortController();
let [seedCount, failureCount] = [0, 0];

function refuse(reason: string): never {
  console.error(`${reason}\n${USAGE}`);
  process.exit(2);
}

function readFlags() {
  const [flag, text] = [{ type: 'boolean' }, { type: 'string' }] as const;
  try {
    return parseArgs({
      options: { help: { ...flag, short: 'h' }, replay: flag, runs: text, list: text },
      allowPositionals: true,
    });
  } catch (error) {
    return refuse((error as Error).message);
  }
}

/** Prints the outcome. A run that has crashed is printed too, and counts as a failure. */
async function run(scenario: Scenario, seeds: readonly number[]): Promise<Failure[]> {
  try {
    const failures = await runScenario(scenario, seeds, stopping.signal);
    if (stopping.signal.aborted) return [];
    seedCount += seeds.length;
    failureCount += failures.length;
    console.log(`${scenario.path}: ${seeds.length} from seed ${seeds[0]}, ${failures.length} failed`);
    for (const { seed, title, message } of failures) {
      const lines = message.split('\n', MESSAGE_LINES).map((line) => `    ${line}`);
      console.log([`  FAILED ${title}`, ...lines, `  replay: ${replayCommand(scenario, seed)}`].join('\n'));
    }
    return failures;
  } catch (error) {
    if (stopping.signal.aborted) return [];
    failureCount++;
    console.log(`  FAILED ${(error as Error).message}`);
    return [];
  }
}

/** The many files with properties count as one scenario. Each search begins at another one of them. */
function rotationsOf(scenarios: readonly Scenario[]): Rotation[] {
  const properties = scenarios.filter(({ kind }) => kind === 'properties');
  properties.push(...properties.splice(0, randomInt(properties.length + 1)));
  const lists = [...scenarios.filter(({ kind }) => kind === 'seeds').map((scenario) => [scenario]), properties];
  return lists
    .filter((list) => list.length > 0)
    .map((list) => ({
      scenarios: list,
      share: list[0]?.path === SIMULATOR ? SIMULATOR_SHARE : 1,
      spentMs: 0,
      seedCount: 0,
    }));
}

async function search(scenarios: readonly Scenario[], list: string, runs: number): Promise<void> {
  // The test processes inherit it.
  if (runs === Number.POSITIVE_INFINITY) setPriority(constants.priority.PRIORITY_LOW);
  const rotations = rotationsOf(scenarios);
  for (let done = 0; done < runs && !stopping.signal.aborted; done++) {
    const rotation = rotations.reduce((best, one) =>
      one.spentMs / one.share < best.spentMs / best.share ? one : best,
    );
    const scenario = rotation.scenarios.shift() as Scenario;
    rotation.scenarios.push(scenario);
    const fitting =
      rotation.seedCount === 0 || scenario.kind === 'properties'
        ? 1
        : Math.ceil((RUN_MS * rotation.seedCount) / rotation.spentMs);
    const seeds = seedsFrom(randomInt(...FRESH_SEEDS), Math.min(fitting, MAX_SEEDS_PER_RUN));
    const beganMs = performance.now();
    for (const { seed } of await run(scenario, seeds)) addFailed(list, { path: scenario.path, seed });
    rotation.spentMs += performance.now() - beganMs;
    rotation.seedCount += seeds.length;
  }
}

async function replay(scenarios: readonly Scenario[], list: string): Promise<void> {
  const failed = readFailed(list);
  for (const scenario of scenarios) {
    const seeds = failed.filter(({ path }) => path === scenario.path).map(({ seed }) => seed);
    const runs = scenario.kind === 'seeds' ? [seeds] : seeds.map((seed) => [seed]);
    for (const some of runs) if (some.length > 0 && !stopping.signal.aborted) await run(scenario, some);
  }
}

const { values, positionals: words } = readFlags();
if (values.help) {
  console.log(USAGE);
  process.exit(0);
}
if (values.runs !== undefined && !/^[1-9]\d*$/.test(values.runs))
  refuse(`--runs is a whole number from 1 on, not ${values.runs}`);
const list = values.list ?? join(ROOT, LIST);
const all = findScenarios();
const isWanted = ({ path }: Scenario): boolean =>
  words.length > 0 ? words.some((word) => path.includes(word)) : values.replay || path !== OWN_TEST;
const wanted = all.filter(isWanted);
if (wanted.length === 0) refuse(`no seeded test file has ${words.join(' or ')} in its path`);
try {
  const unknown = readFailed(list).find(({ path }) => !all.some((scenario) => scenario.path === path));
  if (unknown !== undefined)
    refuse(`${list} names ${unknown.path}, which is no seeded test file; correct or remove that line`);
} catch (error) {
  refuse((error as Error).message);
}

for (const name of ['SIGINT', 'SIGTERM']) process.on(name, () => stopping.abort());
if (values.replay) await replay(wanted, list);
else await search(wanted, list, Number(values.runs ?? Number.POSITIVE_INFINITY));
console.log(`${seedCount} seeds, ${failureCount} failures`);
// A replay that was stopped has proved nothing.
process.exitCode = failureCount > 0 || (values.replay && stopping.signal.aborted) ? 1 : 0;
