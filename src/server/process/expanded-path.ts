import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { unquoted } from '../../config/parse-value.ts';

/** `$HOME`, `${HOME}`, `%USERPROFILE%` */
const VARIABLE = /\$\{?[A-Za-z_]|%[A-Za-z_]+%/;

/**
 * Reads a path that no shell has expanded: from a file, a variable, or after `--dir=`. If the text itself names an
 * existing path, it is used as it is, so that a replica finds its directory again. Otherwise outer quotation marks and
 * blanks are removed, and ~ is expanded.
 * @param refusal makes the error for a variable that was not expanded
 */
export function expandedPath(text: string, refusal: (message: string) => Error): string {
  if (existsSync(text)) return text;
  const path = unquoted(text);
  if (VARIABLE.test(path)) throw refusal(`${path}: variables in a path are not expanded here; write the full path`);
  return /^~([/\\]|$)/.test(path) ? join(homedir(), path.slice(1)) : path;
}
