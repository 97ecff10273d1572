import { readFileSync } from 'node:fs';

/**
 * Maximum number of open files and sockets of this process. Node raises the soft limit to the hard one when it starts.
 */
export function descriptorLimit(): number | undefined {
  if (process.platform === 'win32') return undefined;
  try {
    const [, soft] = /^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1')) ?? [];
    return soft === undefined ? undefined : Number(soft);
  } catch {
    return reportedLimit();
  }
}

/** For systems without /proc: reads the limit from Node's diagnostic report, which takes some milliseconds. */
function reportedLimit(): number | undefined {
  const report = process.report?.getReport() as
    | { userLimits?: { open_files?: { soft?: number | string } } }
    | undefined;
  const soft = Number(report?.userLimits?.open_files?.soft);
  return Number.isSafeInteger(soft) && soft > 0 ? soft : undefined;
}
