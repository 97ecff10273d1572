import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Short enough that no server takes the pause of another for a failure. */
const PERIOD_US = 20_000;
const ROOT = '/sys/fs/cgroup';

/** The control group of this process. Version 1 has a tree for each controller. */
function ownGroup(): string {
  const lines = readFileSync('/proc/self/cgroup', 'utf8');
  const [, controllers = '', path = ''] =
    /^\d+:(cpu(?:,cpuacct)?):(.*)/m.exec(lines) ?? /^0:():(.*)/m.exec(lines) ?? [];
  return join(ROOT, controllers, path);
}

/** Gives a process a share of one core, as a container's limit does. Needs root and Linux's control groups. */
export function limitProcessor(pid: string, share: number): Disposable {
  const parent = ownGroup();
  const group = join(parent, `ledgermq-${pid}`);
  const quotaUs = Math.round(share * PERIOD_US);
  mkdirSync(group);
  if (existsSync(join(group, 'cpu.cfs_quota_us'))) {
    writeFileSync(join(group, 'cpu.cfs_period_us'), `${PERIOD_US}`);
    writeFileSync(join(group, 'cpu.cfs_quota_us'), `${quotaUs}`);
  } else writeFileSync(join(group, 'cpu.max'), `${quotaUs} ${PERIOD_US}`);
  writeFileSync(join(group, 'cgroup.procs'), pid);

  return {
    [Symbol.dispose]() {
      if (existsSync(`/proc/${pid}`)) writeFileSync(join(parent, 'cgroup.procs'), pid);
      rmdirSync(group);
    },
  };
}
