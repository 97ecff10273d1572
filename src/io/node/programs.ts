import { extname, join } from 'node:path';

/** The modules that are started as a process or a thread. No module imports them, so the build takes them from this table. */
export const PROGRAMS = {
  commandLine: 'cli/main',
  broker: 'server/process/worker',
  archive: 'archive/thread/worker',
  dashboard: 'dashboard/thread/worker',
  httpJobs: 'gateway/http-jobs/worker',
  rocketMq: 'gateway/rocketmq/worker',
} as const;

/** The build moves other modules into bundles. It leaves the programs and this module at their paths. */
export function programFile(name: keyof typeof PROGRAMS): string {
  return join(import.meta.dirname, '../..', PROGRAMS[name] + extname(import.meta.filename));
}
