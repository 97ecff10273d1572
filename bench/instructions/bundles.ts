/**
 * Bundles a checkout for the meter. Each party gets a copy of the product, as each real process has its own. V8 then
 * compiles every function for the objects of that party only, and the file of a stack frame names the party.
 */
import { copyFileSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'rolldown';

export const PARTIES = ['clients', 'worker', 'leader', 'followers'] as const;
export type Party = (typeof PARTIES)[number];

const PRODUCT = ['src/index.ts', 'src/server.ts', 'src/config.ts', 'src/io/turn-scheduler.ts'];
/** All bundles share this module, because the product tests the simulator's errors with `instanceof`. */
const SHARED = 'src/io/disk.ts';

export async function writeBundles(checkout: string, directory: string): Promise<void> {
  const bundle = async (file: string, modules: readonly string[]): Promise<void> => {
    const entry = modules.map((path) => `export * from ${JSON.stringify(join(checkout, path))};`).join('\n');
    const resolveId = (id: string, importer: string | undefined, { kind }: { kind: string }) => {
      if (id === 'entry') return id;
      // Libraries stay outside, as in the package. So do modules that are loaded on demand: this load needs none.
      if (/^[\w@]/.test(id) || kind === 'dynamic-import') return { id, external: true };
      return join(importer ?? '', '..', id) === join(checkout, SHARED) ? { id: './shared.cjs', external: true } : null;
    };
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
      },
    });
  };

  symlinkSync(join(checkout, 'node_modules'), join(directory, 'node_modules'));
  await bundle('shared.cjs', [SHARED]);
  await bundle('simulator.mjs', ['test/sim/toy.ts']);
  await bundle('product.cjs', PRODUCT);
  for (const party of PARTIES) copyFileSync(join(directory, 'product.cjs'), join(directory, `${party}.cjs`));
}

/** @returns the source file of each line of the product's bundle, from the comments that Rolldown writes */
export function sourcesByLine(directory: string): string[] {
  let source = '';
  return readFileSync(join(directory, 'product.cjs'), 'utf8')
    .split('\n')
    .map((line) => {
      source = /^\/\/ src\/(.*)/.exec(line)?.[1] ?? source;
      return source;
    });
}
