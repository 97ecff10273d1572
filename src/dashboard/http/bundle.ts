import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { rolldown } from 'rolldown';

/** The script of the dashboard's page. */
export interface PageBundle {
  readonly code: string;
  /** The licences of the libraries in it. The script begins with them, because each browser gets a copy. */
  readonly licences: string;
}

const PACKAGE_DIRECTORY = /^.*[/\\]node_modules[/\\](@[^/\\]+[/\\])?[^/\\]+/;

/**
 * Bundles src/dashboard/browser with its libraries into one script. Needs the development dependencies of this project.
 */
export async function bundlePage(): Promise<PageBundle> {
  const bundle = await rolldown({
    input: join(import.meta.dirname, '../browser/main.ts'),
    platform: 'browser',
    transform: { target: 'es2022' },
    onLog: (level, log, next) => next(level === 'warn' ? 'error' : level, log),
  });
  const { output } = await bundle.generate({ format: 'iife', minify: true, comments: false });
  await bundle.close();
  const [{ code, moduleIds }] = output;
  const licences = licencesOf(moduleIds);
  return { code: `/*!\n${licences}*/\n${code}`, licences };
}

/** The licence of each library that has one of these modules, as sections of Markdown. */
export function licencesOf(moduleIds: readonly string[]): string {
  const packages = new Set(moduleIds.flatMap((id) => PACKAGE_DIRECTORY.exec(id)?.[0] ?? []));
  return [...packages].sort().map(licenceOf).join('\n');
}

function licenceOf(directory: string): string {
  const { name, version } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8')) as {
    name: string;
    version: string;
  };
  return `## ${name} ${version}\n\n${readFileSync(join(directory, 'LICENSE'), 'utf8').trim()}\n`;
}
