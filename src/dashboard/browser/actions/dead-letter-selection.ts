import type { ComponentChildren } from 'preact';
import type { DeadLetterFilter } from '../../api/actions.ts';
import type { DeadLetterRow } from '../../api/dead-letters.ts';
import { formatCount } from '../../texts/format.ts';
import { headlineOf } from '../../texts/job-texts.ts';
import { factsOf } from './job-list.ts';
import { type Fact, facts } from './list-dialog.ts';

/** The dead letters that the user has ticked, or all that the list has with a filter. */
export type LetterSelection = readonly DeadLetterRow[] | DeadLetterFilter;

const MAX_NAMED = 5;

export const isTicked = (selection: LetterSelection): selection is readonly DeadLetterRow[] => Array.isArray(selection);

/** The keys by which people know a dead letter. */
export const keysOf = ({ dedupKey, keys }: DeadLetterRow): string[] => [...new Set([dedupKey ?? [], keys].flat())];

/** Ticked letters may be on other pages of the list, so a dialog names them. */
export function selectionFacts(selection: LetterSelection): ComponentChildren {
  if (!isTicked(selection)) {
    const { topic, notReplayed: _, ...narrowing } = selection;
    return facts(['Topic', topic], ...factsOf(narrowing));
  }

  const names = selection.map((letter) => keysOf(letter)[0] ?? letter.msgId);
  const errors = selection.flatMap(({ reason }) => (reason === null ? [] : headlineOf(reason)));
  return facts(firstOf('Selected', names, ', '), firstOf('Errors', [...new Set(errors)], '; '));
}

function firstOf(title: string, texts: readonly string[], separator: string): Fact {
  const rest = texts.length > MAX_NAMED ? ` and ${formatCount(texts.length - MAX_NAMED)} more` : '';
  return [title, texts.slice(0, MAX_NAMED).join(separator) + rest];
}
