import type { Command } from 'commander';
import { counted } from '../../base/counted.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, Exit } from '../context.ts';
import { type ClientFlags, seconds, withClientFlags } from '../input/options.ts';
import { endWith } from '../output/failed-groups.ts';
import { grouped, note, Progress, write, writeJson } from '../output/output.ts';
import { type VerifyResult, verifyReplicas } from './verify-replicas.ts';

interface VerifyFlags extends ClientFlags {
  readonly timeout: number;
}

const UNCOMPARED =
  'the states were not compared, because messages are being written and a replica has just started; try again in a minute';

export function register(program: Command, context: Context): void {
  withClientFlags(
    program
      .command('verify')
      .description(
        'Checks that all replicas of each broker group have identical logs and states, by comparing hashes. Exit code 1 if they differ, 4 if they could not be compared in time.',
      ),
  )
    .option('--timeout <s>', 'how long to wait for replicas that are behind', seconds, 30)
    .action((flags: VerifyFlags) => verify(context, flags));
}

async function verify(context: Context, flags: VerifyFlags): Promise<void> {
  using session = await AdminSession.open(context, flags);
  const progress = new Progress(context);
  const groups: VerifyResult[] = [];
  for (const { brokerName } of session.brokers) {
    const tick = (index: number, toIndex: number): void =>
      progress.tick(() => `group ${brokerName}: ${grouped(index)} of ${counted(toIndex, 'entry', 'entries')}`);
    groups.push(await verifyReplicas(session, brokerName, flags.timeout * 1000, tick));
  }
  endWith(context, session.absent);
  const identical = session.absent.length === 0 && groups.every((group) => group.identical);
  if (flags.json) writeJson(context, { identical, groups });
  else for (const group of groups) write(context, `${verdictOf(group)}\n`);
  const uncompared = groups.filter(({ difference, digestIndex }) => difference === null && digestIndex === null);
  for (const { brokerName } of uncompared) note(context, `group ${brokerName}: ${UNCOMPARED}`);
  if (session.absent.length > 0 || groups.some(({ difference, damages }) => difference !== null || damages.length > 0))
    context.exit = Exit.failed;
  else if (uncompared.length > 0) context.exit = Exit.timedOut;
}

function verdictOf(group: VerifyResult): string {
  const replicas = `replicas ${group.replicaIds.join(', ')} of group ${group.brokerName}`;
  const { difference } = group;
  const [damage] = group.damages;
  if (difference === null && damage !== undefined) {
    const where = `entry ${damage.index} at position ${damage.position} (${damage.fault})`;
    const more = group.damages.length > 1 ? ` and at ${counted(group.damages.length - 1, 'more place')}` : '';
    return `${replicas} WERE DAMAGED: replica ${damage.replicaId} at ${where}${more}; repaired from another replica, and now identical: entries ${group.fromIndex} … ${group.toIndex}`;
  }
  if (difference === null) {
    const entries = `entries ${group.fromIndex} … ${group.toIndex}`;
    return group.digestIndex === null
      ? `${replicas} have identical logs: ${entries}; states not compared`
      : `${replicas} are identical: ${entries}, states equal at index ${group.digestIndex}`;
  }
  const [left, right] = difference.replicaIds;
  const where =
    difference.kind === 'log'
      ? `log entries ${difference.firstIndex} … ${difference.lastIndex} at position ${difference.position}`
      : `state at index ${difference.firstIndex}`;
  const [leftHash, rightHash] = difference.hashes.map((hash) => hash.toString(16).padStart(8, '0'));
  return `${replicas} DIFFER: ${where}: replica ${left} has ${leftHash}, replica ${right} has ${rightHash}`;
}
