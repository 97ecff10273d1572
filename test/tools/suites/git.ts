import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { ROOT } from './files.ts';

const git = (...args: string[]): string =>
  execFileSync('git', args, { cwd: ROOT, encoding: 'utf8', stdio: 'pipe' }).trimEnd();

/** @returns the hash, or null if there is no such commit or no repository */
export function commitOf(name: string): string | null {
  try {
    return git('rev-parse', '--verify', '--end-of-options', `${name}^{commit}`);
  } catch {
    return null;
  }
}

/**
 * The files that have changed here since this branch left the commit's history, including uncommitted and untracked
 * ones. A renamed file counts with both names.
 */
export function changedSince(commit: string): string[] {
  const tracked = git('diff', '--name-only', '--no-renames', '-z', '--merge-base', commit, '--');
  const untracked = git('ls-files', '--others', '--exclude-standard', '-z');
  return (tracked + untracked).split('\0').filter((file) => file !== '');
}

/**
 * @returns where the release check of this commit keeps its passed checks, or null if the files are not those of a
 * commit
 */
export function passedDirectory(): string | null {
  const head = commitOf('HEAD');
  if (head === null || changedSince(head).length > 0) return null;
  return join(git('rev-parse', '--absolute-git-dir'), 'release-check', head);
}
