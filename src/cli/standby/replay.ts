/** `standby replay`: finds the lost tails, has them sent, and reports. */

import { randomUUID } from 'node:crypto';
import { counted } from '../../base/counted.ts';
import { Op } from '../../protocol/operations.ts';
import type { GroupRecord } from '../../standby/handover.ts';
import { lastFork } from '../../standby/operating/forks.ts';
import { lostTail } from '../../standby/operating/lost-tail.ts';
import type { Site } from '../../standby/operating/survey.ts';
import { ReplayJournal } from '../../standby/replay/journal.ts';
import { TailReader } from '../../standby/replay/tail-reader.ts';
import { AdminSession } from '../connection/admin-session.ts';
import { type Context, Exit, programName, usageError } from '../context.ts';
import type { ClientFlags } from '../input/options.ts';
import { noteFailure } from '../output/failure.ts';
import { grouped, note, write, writeJson } from '../output/output.ts';
import { interruptible } from '../process/signals.ts';
import { asCommandError, waiting } from './commands.ts';
import { openSite, type SiteFlags } from './site.ts';
import { type Fate, TailReplay, type TailReplayOptions, type TopicReplay } from './tail-replay.ts';

export type ReplayFlags = SiteFlags & ClientFlags & { readonly dryRun?: boolean };

interface Row extends TopicReplay {
  readonly brokerName: string;
  readonly topic: string;
}

const LEFT_OUT: Readonly<Record<Exclude<Fate, 'sent'>, string>> = {
  finished: 'finished or removed at the replaced site',
  present: 'dealt with by an earlier replay, or stored at both sites',
  duplicate: 'another message has their dedupKey now',
  older: 'the site that serves had them as delayed messages or open transactions',
  uncommitted: 'their transactions were still open; check them in your database',
  deleted: 'their topic was deleted',
  unreadable: 'they cannot be decoded',
  refused: 'refused',
};

export async function replayTails(context: Context, { dryRun = false, ...flags }: ReplayFlags): Promise<void> {
  const { endpoint: _endpoint, context: _context, ...settings } = flags;
  using site = await openSite(context, settings);
  using session = await AdminSession.open(context, flags);
  const replays = new Map<string, TailReplay>();
  const replayAll = async (signal: AbortSignal): Promise<void> => {
    for (const record of (await site.register.read()).groups) {
      const replay = await openReplay(context, site, session, record, {
        isDryRun: dryRun,
        signal,
        onProgress: waiting(context),
      });
      if (replay !== null) replays.set(record.brokerName, replay);
    }
    await TailReplay.runAll([...replays.values()]);
  };
  await interruptible(Exit.failed, replayAll).catch(asCommandError);

  const rows = [...replays].flatMap(([brokerName, replay]) => rowsOf(brokerName, replay));
  for (const row of rows) show(context, row, { ...flags, dryRun });
  if (flags.json) writeJson(context, { dryRun, topics: rows });
  else if (rows.length > 0)
    note(context, 'only messages are replayed: repeat other changes of the lost time, such as new schedules or users');
  else if (context.exit === Exit.done) write(context, 'the archive has no lost messages\n');
}

/** @returns null if the archive has no lost tail of this broker group */
async function openReplay(
  context: Context,
  site: Site,
  session: AdminSession,
  record: GroupRecord,
  options: TailReplayOptions,
): Promise<TailReplay | null> {
  const { brokerName } = record;
  const fork = await lastFork(site, brokerName);
  if (fork === null) return null;
  if (fork.branch === null) {
    const remedy = `choose the messages by their time, with \`${programName(context)} archive replay --cluster-id ${fork.clusterId} --since TIME\``;
    noteFailure(
      context,
      `the archive does not say where the two logs of group ${brokerName} part, as after \`raft recover\` at a standby; ${remedy}`,
    );
    return null;
  }

  const tail = await lostTail(site.store, fork);
  if (tail === null || tail.state.archive.supersededBy === 0) {
    const remedy = 'If that site can be started, let it upload the rest, and run this command then';
    note(
      context,
      `warning: the archive lacks the end of group ${brokerName} of site ${fork.clusterId}, which may have stored or finished more. ${remedy}`,
    );
  }
  if (tail === null) return null;
  if (tail.isCut)
    noteFailure(
      context,
      `the archive has the lost messages of group ${brokerName} only since ${new Date(tail.sinceMs).toISOString()}`,
    );

  const { clusterId } = (await session.leader(Op.clusterStatus, {}, brokerName)).body;
  if (clusterId !== record.site)
    throw usageError(
      `these brokers belong to ${clusterId}, but site ${record.site} serves group ${brokerName}; give its address with --endpoint`,
    );
  return new TailReplay(
    session.core,
    await TailReader.open(tail),
    new ReplayJournal(site, fork, randomUUID()),
    options,
  );
}

function rowsOf(brokerName: string, { topics }: TailReplay): Row[] {
  return [...topics]
    .map(([topic, outcome]) => ({ brokerName, topic, ...outcome }))
    .sort((a, b) => (a.topic < b.topic ? -1 : 1));
}

function show(
  context: Context,
  { brokerName, topic, counts, refusal, hasLostResults }: Row,
  { json, dryRun }: ReplayFlags,
): void {
  const lines = [`${topic} in group ${brokerName}: ${grouped(counts.sent ?? 0)} ${dryRun ? 'to send' : 'sent'}`];
  for (const [fate, why] of Object.entries(LEFT_OUT)) {
    const count = counts[fate as Fate];
    if (count !== undefined) lines.push(`${grouped(count)} left out: ${why}`);
  }
  if (hasLostResults) lines.push('the results of the finished jobs are lost, so jobs that wait for them see a failure');
  if (!json) write(context, `${lines.join('\n  ')}\n`);

  if (refusal !== undefined)
    noteFailure(context, `${topic} is not complete; remove the cause, and repeat the command: ${refusal}`);
  if (counts.unreadable !== undefined)
    noteFailure(context, `${counted(counts.unreadable, 'message')} of ${topic} cannot be decoded`);
}
