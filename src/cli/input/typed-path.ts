import { expandedPath } from '../../server/process/expanded-path.ts';
import { usageError } from '../context.ts';

/** Reads a path that no shell has expanded. @throws CommandError (usage) for a variable in it */
export function typedPath(text: string): string {
  return expandedPath(text, usageError);
}
