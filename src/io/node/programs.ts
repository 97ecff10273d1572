import { extname, join } from 'node:path';

/**
 * The modules that are started as a process or a thread. No module imports them, so the build takes them from this
 * table.
 */
export const PROGRAMS = {
  commandLine: 'cli/main',
  broker: 'server/process/worker',
  archive: 'archive/thread/worker',
  dashboard: 'dashboard/thread/worker',
  httpJobs: 'gateway/http-jobs/worker',
  rocketMq: 'gateway/rocketmq/worker',
} as const;

export const KEEP_OUT_OF_BUNDLES =
  "keep ledgermq out of bundles, with --external:ledgermq for esbuild or serverExternalPackages: ['ledgermq'] for Next.js";

/**
 * The build moves other modules into bundles. It leaves the programs and this module at their paths.
 * @throws Error in an application's bundle in which this module has no path, such as an ES module
 */
export function programFile(name: keyof typeof PROGRAMS): string {
  try {
    return join(import.meta.dirname, '../..', PROGRAMS[name] + extname(import.meta.filename));
  } catch (cause) {
    throw new Error(`a broker starts its threads from the files of its package: ${KEEP_OUT_OF_BUNDLES}`, { cause });
  }
}
