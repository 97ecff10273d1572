import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import manifest from '../../../package.json' with { type: 'json' };
import { lowestVersionOf } from './peers.ts';
import { Project } from './projects.ts';
import { ROOT } from './ten-lines.ts';

const { devDependencies } = manifest;
const EXAMPLE = readFileSync(join(ROOT, 'examples', 'nestjs', 'main.ts'), 'utf8');
/** The guide's module has no main(), so it is only compiled. */
const GUIDE = /^```ts\n([\s\S]*?)^```/m.exec(
  readFileSync(join(ROOT, 'docs', 'guide', 'integrations.md'), 'utf8'),
)?.[1] as string;

/** Each supported major version, with the kinds of module that are run with it. */
export const NEST_VERSIONS = [
  { common: lowestVersionOf('@nestjs/common'), core: lowestVersionOf('@nestjs/core'), kinds: ['cjs'] },
  { common: '11.2.16', core: '11.2.16', kinds: ['cjs'] },
  { common: devDependencies['@nestjs/common'], core: devDependencies['@nestjs/core'], kinds: ['cjs', 'mjs'] },
] as const;

/** Ends the names of the example's topics and groups. */
export const suffixOf = (version: string, kind: string): string => `-${version.split('.')[0]}-${kind}`;

/**
 * Installs the package beside a version of Nest, and compiles the example as `main.cjs` and `main.mjs`. Each has topics
 * of its own.
 */
export async function nestProject(
  dir: string,
  tarball: string,
  { common, core, kinds }: (typeof NEST_VERSIONS)[number],
): Promise<Project> {
  const { rxjs, zod } = devDependencies;
  // npm adds the version of reflect-metadata that this Nest asks for.
  const dependencies = { '@nestjs/common': common, '@nestjs/core': core, rxjs, zod };
  const project = new Project(dir, { dependencies });
  await project.install(tarball);
  const files = kinds.map((kind) => {
    const file = `main.${kind.replace('js', 'ts')}`;
    project.write(file, EXAMPLE.replace(/'(sales|billing|reports|reporter)'/g, `'$1${suffixOf(core, kind)}'`));
    return file;
  });
  project.write('guide.cts', GUIDE);
  // As in a project that Nest's command line creates.
  const decorators = { experimentalDecorators: true, emitDecoratorMetadata: true, isolatedModules: true };
  const types = {
    types: ['node'],
    typeRoots: [join(ROOT, 'node_modules', '@types')],
    strict: true,
    skipLibCheck: true,
  };
  const compilerOptions = { module: 'nodenext', target: 'es2023', ...decorators, ...types };
  project.write('tsconfig.json', JSON.stringify({ compilerOptions, files: [...files, 'guide.cts'] }));
  await project.run(process.execPath, [join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc'), '-p', '.']);
  return project;
}

/** A running instance of the example. Disposing kills it. */
export interface Instance extends Disposable {
  /** Standard output and standard error. */
  readonly lines: readonly string[];
  /** Sends SIGTERM when the instance next begins to bill. @returns the signal that ended it */
  stopWhileBusy(): Promise<string | null>;
  stop(): Promise<string | null>;
}

export function startInstance(project: Project, endpoint: string, args: readonly string[]): Instance {
  const child = spawn(process.execPath, args, {
    cwd: project.dir,
    env: { ...process.env, LEDGERMQ_ENDPOINT: endpoint },
  });
  const ended = once(child, 'close').then(([, signal]) => signal as string | null);
  const lines: string[] = [];
  let stopsWhenBusy = false;
  for (const input of [child.stdout, child.stderr]) {
    createInterface({ input }).on('line', (line) => {
      // Nest 10 warns if its own start is slow, as on a busy machine.
      if (!line.includes('[ModuleTokenFactory]')) lines.push(line);
      if (!stopsWhenBusy || !line.startsWith('billing ')) return;
      stopsWhenBusy = false;
      child.kill('SIGTERM');
    });
  }
  return {
    lines,
    stopWhileBusy: () => {
      stopsWhenBusy = true;
      return ended;
    },
    stop: () => {
      child.kill('SIGTERM');
      return ended;
    },
    [Symbol.dispose]: () => void child.kill('SIGKILL'),
  };
}
