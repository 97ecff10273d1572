import { counted } from '../../base/counted.ts';
import { printable } from '../../base/printable.ts';
import type { OverviewPage, Problem } from '../../dashboard/api/overview.ts';
import { causeWithCommand } from '../../dashboard/texts/health-texts.ts';
import { formatTable } from './output.ts';

/** For a check without problems. The dashboard shows a trouble at once, but it is a problem only when it lasts. */
export function calmText({ checked, toWatch, watched }: Pick<OverviewPage, 'checked' | 'toWatch' | 'watched'>): string {
  const groups = counted(watched, 'consumer group is', 'consumer groups are');
  const hasTrouble = toWatch.some(({ trouble }) => trouble);
  const summary = hasTrouble ? `${groups} behind or in trouble, but nothing has lasted yet` : 'no problems';
  return `${summary}: ${checked.join('; ')}\n`;
}

/** The problems, the notes and the groups that are behind. A group can be a problem, too: its cause is printed once. */
export function problemsText(
  problems: readonly Pick<Problem, 'title' | 'object' | 'remedy'>[],
  { advice = [], unlisted, toWatch, watched }: Pick<OverviewPage, 'advice' | 'unlisted' | 'toWatch' | 'watched'>,
): string {
  const explained = new Set<string>();
  const lines = problems.map(({ title, object, remedy }) => {
    const row = toWatch.find(({ group, cause }) => group === object && cause === remedy);
    if (row !== undefined) explained.add(row.group);
    return `${title}: ${object}. ${(row && causeWithCommand(row)) ?? remedy}`;
  });
  if (unlisted !== undefined) lines.push(`and ${counted(unlisted, 'more problem')} of these kinds`);
  const text = [...lines, ...advice.map((each) => `Note: ${each}`)].map((line) => `${printable(line)}\n`).join('');
  if (toWatch.length === 0) return text;

  const rows = toWatch.map((row) => [
    row.group,
    row.lag,
    row.oldestMs === null ? null : Math.round(row.oldestMs / 1_000),
    explained.has(row.group) ? 'see above' : causeWithCommand(row),
  ]);
  const more = watched > toWatch.length ? `and ${watched - toWatch.length} more\n` : '';
  return `${text}\n${formatTable(['consumer group', 'lag', 'age s', 'likely cause'], rows)}${more}`;
}
