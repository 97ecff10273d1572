/** Lists of jobs for the commands and for HTTP, where states and bodies are text. */
import { LISTED_STATES } from '../../protocol/operations/job-lists.ts';
import { declaredText } from '../messages/body-text.ts';
import type { JobQuery, ListedJob } from './job-list-types.ts';

export const STATES_WITH_LISTS: readonly JobQuery['state'][] = [...LISTED_STATES, 'finished'];

/** Also accepts `in-progress` and `dead-letters`. @returns undefined if no such state has a list */
export function listedStateOf(text: string): JobQuery['state'] | undefined {
  const bare = text.toLowerCase().replace(/[-_ ]|s$/g, '');
  return STATES_WITH_LISTS.find((each) => each.toLowerCase().replace(/s$/, '') === bare);
}

/** @returns null if it is not text. The start of a body may end within a character */
export function bodyStartText({ bodyStart, bodyBytes, charset }: ListedJob): string | null {
  const isCut = bodyStart.length < bodyBytes;
  try {
    return (
      declaredText(bodyStart, charset, isCut) ??
      new TextDecoder('utf-8', { fatal: true }).decode(bodyStart, { stream: isCut })
    );
  } catch {
    return null;
  }
}
