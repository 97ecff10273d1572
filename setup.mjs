/**
 * The logic behind the npm scripts that set up a checkout. It runs before anything is installed, so it is JavaScript
 * for any Node.
 *
 *   node setup.mjs is-installed   announces `npm ci` and exits with 1 if that must run
 *   node setup.mjs prepare        builds `dist/` when npm or Yarn 1 installs the package from a git URL
 *
 * It leaves `npm ci` to the shell: Windows cannot replace node_modules while the pinned Node in it runs.
 */
import { execSync } from 'node:child_process';
import { existsSync, lstatSync, statSync } from 'node:fs';

function isInstalled() {
  const installed = statSync('node_modules/.package-lock.json', { throwIfNoEntry: false });
  // Linked packages, by a symbolic link or by hard links, belong to another checkout, which keeps them current.
  const isLinked = lstatSync('node_modules', { throwIfNoEntry: false })?.isSymbolicLink() || installed?.nlink > 1;
  return isLinked || installed?.mtimeMs >= statSync('package-lock.json').mtimeMs;
}

/**
 * npm is silent while it installs without a terminal. The notice avoids stdout, which may carry the JSON of a command.
 */
function checkInstalled() {
  if (isInstalled()) return;

  process.stderr.write('Installing the dependencies with npm ci, which can take a minute.\n');
  process.exitCode = 1;
}

/**
 * npm and Yarn 1 do not run `prepack` for a git URL. They install in a clone, and pack what is there. `npm ci` builds
 * nothing.
 */
function prepare() {
  const { npm_command: command, npm_config_user_agent: agent = '' } = process.env;
  const needsBuild = (command === 'install' || agent.startsWith('yarn/')) && !existsSync('dist');
  if (needsBuild && existsSync('node_modules/rolldown')) execSync('npm run -s build', { stdio: 'inherit' });
}

const [, , task] = process.argv;
if (task === 'is-installed') checkInstalled();
else if (task === 'prepare') prepare();
else throw new Error('usage: node setup.mjs is-installed | prepare');
