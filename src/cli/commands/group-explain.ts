import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import type { GroupBlockedKeys, GroupPage } from '../../dashboard/api/groups.ts';
import { handlerErrorText, refusedText } from '../../dashboard/diagnosis/evidence-texts.ts';
import { BLOCKED } from '../../dashboard/diagnosis/limits.ts';
import { controlRows } from '../../dashboard/texts/control-texts.ts';
import { causeWithCommand, explainedHealth } from '../../dashboard/texts/health-texts.ts';
import { hasStoppedKeys } from '../../dashboard/texts/key-texts.ts';
import { endLabel, paceRows, truePace } from '../../dashboard/texts/pace-texts.ts';
import type { Context } from '../context.ts';
import { type ClientFlags, withClientFlags } from '../input/options.ts';
import { formatFields, formatTable, note, write, writeJson } from '../output/output.ts';
import { popCountsText } from '../output/pop-group.ts';
import type { PageAnswers } from './page-answers.ts';

/** Timers may fire a moment early. */
const WATCH_MS = BLOCKED.unmovedMs + 100;

/** A job queue has one. */
const MAX_TOPICS = 4;

export function registerExplain(group: Command, context: Context): void {
  const description = [
    'Says why a group is probably behind, like its page in the dashboard. With --json it also prints the lag of the last hour.',
    `If a message has waited for ${BLOCKED.oldestMs / 1_000} s, the command watches for ${BLOCKED.unmovedMs / 1_000} s whether its queue moves.`,
  ];
  withClientFlags(group.command('explain').description(description.join('\n')))
    .argument('<group>')
    .action((name: string, flags: ClientFlags) => explain(context, name, flags));
}

async function explain(context: Context, group: string, flags: ClientFlags): Promise<void> {
  const { PageAnswers } = await import('./page-answers.ts');
  using answers = await PageAnswers.open(context, flags);
  let page = await answers.of('group', { group });
  if (page.memberCount > 0 && (page.controls?.pause ?? null) === null && (page.oldestMs ?? 0) >= BLOCKED.oldestMs) {
    note(context, 'watching whether the queues move …');
    await sleep(WATCH_MS);
    page = await answers.of('group', { group });
  }
  answers.endWith(page);
  const {
    blockedAt,
    lag,
    oldestMs,
    trend,
    memberCount: members,
    recentRetries,
    deadLetters,
    controls,
    history,
    failed,
  } = page;
  const { pace, pop } = page;
  const health = page.queue ?? page.stream;
  const cause = causeWithCommand(page);
  const waitsFor = (pop?.postponed ?? 0) > 0 ? await awaitedQueues(answers, group, page.topics) : [];
  if (flags.json)
    return writeJson(context, {
      group,
      cause,
      ...(health?.isJudged === true && { trouble: health.trouble }),
      blockedAt,
      lag,
      oldestMs,
      trend,
      pace,
      members,
      recentRetries,
      retrying: pop === null ? page.retrying : pop.retrying + (page.retrying ?? 0),
      ...(pop !== null && { waiting: pop.waiting, postponed: pop.postponed ?? 0, inProgress: pop.inProgress }),
      ...(waitsFor.length > 0 && { waitsFor }),
      deadLetters,
      controls,
      filters: page.filters,
      refusals: page.refusals,
      handlerErrors: page.handlerErrors,
      blockedKeys: page.blockedKeys ?? null,
      busiestKeys: page.busiestKeys ?? [],
      history,
      failed,
    });
  write(context, formatFields(fieldsOf(page, waitsFor), 19));
  if (page.blockedKeys !== undefined) write(context, formatBlockedKeys(page.blockedKeys));
}

function fieldsOf(
  page: GroupPage,
  waitsFor: readonly { readonly topic: string; readonly group: string }[],
): [string, string][] {
  const {
    lag,
    oldestMs,
    trend,
    memberCount: members,
    recentRetries,
    deadLetters,
    controls,
    pop,
    isPartial = false,
  } = page;
  const health = page.queue ?? page.stream;
  const countText = (count: number): string => {
    if (!isPartial) return String(count);
    return count === 0 ? 'not known' : `at least ${count}`;
  };
  return [
    ['lag', trend === null ? countText(lag) : `${countText(lag)}, ${trend}`],
    ['oldest message', lag === 0 || oldestMs === null ? '-' : `${Math.round(oldestMs / 1_000)} s`],
    pop === null ? ['members', countText(members)] : ['pop consumers', countText(pop.consumerCount)],
    ...(pop === null ? [] : [['jobs', popCountsText(pop, page.retrying !== undefined)] satisfies [string, string]]),
    ...(health === undefined ? [] : [['health', explainedHealth(health, page)] satisfies [string, string]]),
    ...waitsFor.map(({ topic, group: other }): [string, string] => [
      'waits for',
      `jobs of ${topic}: \`ledgermq group explain ${other}\``,
    ]),
    ...paceRows(truePace(page), pop !== null, endLabel(page), hasStoppedKeys(page)),
    ...page.filters.map(({ topic, text }): [string, string] => ['filter', `${topic}: ${text}`]),
    ...(page.retrying === undefined
      ? []
      : [['retrying', String(page.retrying ?? 'not known')] satisfies [string, string]]),
    ['recent retries', `${recentRetries} in the last 10 min`],
    ['dead letters', String(deadLetters ?? '-')],
    ...(controls === null ? [] : controlRows(controls)),
    ...page.refusals.map((row): [string, string] => ['refused', refusedText(row)]),
    ...page.handlerErrors.map((row): [string, string] => ['handler error', handlerErrorText(row)]),
    ['likely cause', causeWithCommand(page) ?? '-'],
  ];
}

/** The queues for whose jobs the oldest jobs of a group wait. */
async function awaitedQueues(
  answers: PageAnswers,
  group: string,
  topics: readonly string[],
): Promise<{ topic: string; group: string }[]> {
  const pages = await Promise.all(
    topics.slice(0, MAX_TOPICS).map((topic) => answers.of('jobs', { group, topic, state: 'waiting' })),
  );
  const awaited = pages.flatMap(({ rows }) => rows.flatMap(({ waitsFor }) => waitsFor?.next ?? []));
  return [
    ...new Map(
      awaited.map((next) => [`${next.topic} ${next.group}`, { topic: next.topic, group: next.group }]),
    ).values(),
  ];
}

function formatBlockedKeys({ keys, longest }: GroupBlockedKeys): string {
  const table = formatTable(
    ['key', 'topic', 'group', 'queue', 'offset', 'attempts', 'behind it'],
    longest.map(({ key, topic, brokerName, queueId, offset, attempts, behind }) => [
      key,
      topic,
      brokerName,
      queueId,
      offset,
      attempts,
      behind,
    ]),
  );
  return `\nblocked keys and their first messages${longest.length < keys ? `, the longest ${longest.length} of ${keys}` : ''}:\n${table}`;
}
