import { lastFork } from '../../standby/operating/forks.ts';
import { type LostTail, lostTail } from '../../standby/operating/lost-tail.ts';
import type { GroupSurvey, Site } from '../../standby/operating/survey.ts';
import { type Context, programName } from '../context.ts';
import { noteFailure } from '../output/failure.ts';
import { grouped, write } from '../output/output.ts';

/**
 * The messages of one topic that are lost in one broker group. `replay` is a command that sends them all, finished or
 * not.
 */
export type LostMessages = LostTail['topics'][number] & { readonly brokerName: string; readonly replay: string };

/** A tail that cannot be read makes the command fail, but does not end it. */
export async function lostTails(context: Context, site: Site, groups: readonly GroupSurvey[]): Promise<LostMessages[]> {
  const lost: LostMessages[] = [];
  for (const { brokerName, record } of groups) {
    if (record === undefined || record.generation === 0 || record.takeover?.isComplete) continue;
    const fork = await lastFork(site, brokerName, record.generation);
    if (fork === null) continue;
    const tail = await lostTail(site.store, fork).catch(({ message }: Error) =>
      noteFailure(context, `the lost messages of group ${brokerName} cannot be counted: ${message}`),
    );
    if (!tail) continue;
    for (const counts of tail.topics) {
      const since = new Date(tail.sinceMs).toISOString();
      const topic = quoted(counts.topic);
      const from = quoted(site.store.url);
      const source = `--from ${from} --cluster-id ${fork.clusterId} --broker-group ${brokerName} --history ${tail.history}`;
      const selection = `--since ${since}${counts.delayed > 0 ? ` --waiting-since ${since}` : ''}`;
      lost.push({
        brokerName,
        ...counts,
        replay: `${programName(context)} archive replay ${topic} --into ${topic} ${source} ${selection}`,
      });
    }
  }
  return lost;
}

export function showLostTails(context: Context, lost: readonly LostMessages[]): void {
  if (lost.length === 0) return;
  write(context, '\nOnly the replaced site has stored these messages. Some may have been handled there.\n');
  for (const { brokerName, topic, messages, delayed } of lost) {
    const more = delayed > 0 ? `, and ${grouped(delayed)} with a delay` : '';
    write(context, `  ${topic} in group ${brokerName}: ${grouped(messages)}${more}\n`);
  }
  write(
    context,
    `\`${programName(context)} standby replay\` sends them to the site that serves, except for finished jobs.\n`,
  );
}

/** For a POSIX shell. */
const quoted = (word: string): string => (/^[\w%./:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
