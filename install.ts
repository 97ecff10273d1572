/**
 * Installs the dependencies if they are missing, or older than the lock file. So `npm start`, `npm test` and `npm pack`
 * work in a fresh clone. It prints only to stderr, because stdout may carry the JSON of a command.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { lstatSync, statSync } from 'node:fs';

function isInstalled(): boolean {
  // Linked packages, by a symbolic link or by hard links, belong to another checkout, which keeps them current.
  if (lstatSync('node_modules', { throwIfNoEntry: false })?.isSymbolicLink()) return true;
  const installed = statSync('node_modules/.package-lock.json', { throwIfNoEntry: false });
  if (installed === undefined) return false;

  return installed.nlink > 1 || installed.mtimeMs >= statSync('package-lock.json').mtimeMs;
}

if (!isInstalled()) {
  // Without a terminal, npm is silent until its end.
  process.stderr.write('Installing the dependencies with npm ci, which can take a minute.\n');

  // A signal to this process alone must not leave npm running.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => npm.kill(signal));
  // The only script to ignore is our build, which would keep tests from running while the source has a type error.
  const npm = spawn('exec npm ci --include=dev --ignore-scripts', { shell: true, stdio: ['ignore', 2, 2] });
  const [code] = await once(npm, 'exit');
  process.exitCode = code ?? 1;
}
