/**
 * Bundles a checkout for the meter. Each party gets a bundle of its own, as each real process has its own code. V8 then
 * compiles every function for the objects of that party only, and the file of a stack frame names the party.
 */
import { readFileSync, symlinkSync } from 'node:fs';
import { SourceMap, type SourceMapping } from 'node:module';
import { join, resolve } from 'node:path';
import { build } from 'rolldown';

export const PARTIES = ['clients', 'worker', 'leader', 'followers'] as const;
export type Party = (typeof PARTIES)[number];

/** Finds the source of a line of a party's bundle, like `src/raft/raft.ts:12`. */
export type SourceOf = (party: Party, line: number) => string;

/** All bundles share this module, because the product tests the simulator's errors with `instanceof`. */
const SHARED = 'src/io/disk.ts';
const SCHEDULER = { 'src/io/turn-scheduler.ts': '{ TurnScheduler }' };
const CLIENT = { ...SCHEDULER, 'src/index.ts': '{ LedgerClient }' };
const REPLICA = { ...SCHEDULER, 'src/server.ts': '{ Server }', 'src/config.ts': '{ resolveConfig }' };
/** What each bundle exports from which module. */
const BUNDLES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'clients.cjs': CLIENT,
  'worker.cjs': CLIENT,
  'leader.cjs': REPLICA,
  'followers.cjs': REPLICA,
  'shared.cjs': { [SHARED]: '*' },
  'simulator.mjs': { 'test/sim/toy.ts': '*' },
  // Under Valgrind, Node would need long to remove the probe's types.
  'probe.mjs': { [join(import.meta.dirname, 'probe.ts')]: '*' },
};
const LAST_COLUMN = 1e6;

export async function writeBundles(checkout: string, directory: string): Promise<void> {
  const resolveId = (id: string, importer: string | undefined, { kind }: { kind: string }) => {
    if (id === 'entry') return id;
    // Libraries stay outside, as in the package. So do modules that are loaded on demand: this load needs none.
    if (/^[\w@]/.test(id) || kind === 'dynamic-import') return { id, external: true };
    return join(importer ?? '', '..', id) === join(checkout, SHARED) ? { id: './shared.cjs', external: true } : null;
  };

  symlinkSync(join(checkout, 'node_modules'), join(directory, 'node_modules'));
  for (const [file, exports] of Object.entries(BUNDLES)) {
    const entry = Object.entries(exports)
      .map(([path, names]) => `export ${names} from ${JSON.stringify(resolve(checkout, path))};`)
      .join('\n');
    await build({
      input: 'entry',
      cwd: checkout,
      platform: 'node',
      plugins: [{ name: 'entry', resolveId, load: (id) => (id === 'entry' ? entry : null) }],
      transform: { target: 'node26' },
      logLevel: 'silent',
      output: {
        file: join(directory, file),
        format: file.endsWith('.mjs') ? 'es' : 'cjs',
        strict: true,
        comments: false,
        sourcemap: 'hidden',
        sourcemapExcludeSources: true,
      },
    });
  }
}

export function readSourceMaps(directory: string): SourceOf {
  const maps = new Map<Party, SourceMap>();
  const read = (party: Party) => new SourceMap(JSON.parse(readFileSync(join(directory, `${party}.cjs.map`), 'utf8')));
  return (party, line) => {
    const entry: Partial<SourceMapping> = maps.getOrInsertComputed(party, read).findEntry(line - 1, LAST_COLUMN);
    return `${entry.originalSource?.replace(/.*\/src\//, 'src/')}:${(entry.originalLine ?? 0) + 1}`;
  };
}
