import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const RULES = readFileSync(join(import.meta.dirname, '../../../docs/reference/rules.md'), 'utf8');
const ROWS = (/^\| to \| on the topic \|.*\n((\|.*\n)+)/m.exec(RULES)?.[1] ?? '')
  .split('\n')
  .map((line) => line.split('|').slice(1));

/** A user needs one of these actions on the resource. */
export interface Need {
  readonly resource: string;
  readonly choices: readonly string[];
}

/** Reads the row with these words from the manual's table of permissions. */
export function needsTo(words: string, topic: string, group: string): Need[] {
  const rows = ROWS.filter(([work]) => work?.includes(words));
  if (rows.length !== 1) throw new Error(`${rows.length} rows of the table of permissions say "${words}"`);

  const [, ...cells] = rows[0] as string[];
  return [`Topic:${topic}`, `Group:${group}`, 'Cluster:*'].flatMap((resource, at) =>
    (cells[at] ?? '').split(', and ').flatMap((part) => needsIn(part.trim(), resource)),
  );
}

function needsIn(text: string, resource: string): Need[] {
  if (text === 'any') return [{ resource, choices: ['Get', 'Sub'] }];

  const actions = Array.from(text.matchAll(/`(\w+)`/g), ([, action]) => action as string);
  if (text.includes(' or ')) return [{ resource, choices: actions }];
  return actions.map((action) => ({ resource, choices: [action] }));
}
