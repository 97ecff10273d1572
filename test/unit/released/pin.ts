/** Usage: node test/unit/released/pin.ts COMMIT. Adds the lines of that commit to the lists, and removes none. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileOf, LISTS, pinnedLines, ROOT } from './lists.ts';

const [commit] = process.argv.slice(2);
if (commit === undefined) throw new Error('name the commit of a release');

const dir = mkdtempSync(join(tmpdir(), 'ledgermq-pin-'));
try {
  const archive = join(dir, 'source.tar');
  execFileSync('git', ['-C', ROOT, 'archive', '--output', archive, commit, 'src', 'k8s', 'package.json']);
  execFileSync('tar', ['-xf', archive, '-C', dir]);
  symlinkSync(join(ROOT, 'node_modules'), join(dir, 'node_modules'));

  for (const [list, linesOf] of Object.entries(LISTS)) {
    const before = pinnedLines(list);
    const lines = [...new Set([...before, ...(await linesOf(dir))])].sort((a, b) => (a < b ? -1 : 1));
    writeFileSync(fileOf(list), lines.map((line) => `${line}\n`).join(''));
    process.stdout.write(`${list}: ${lines.length - before.length} new lines\n`);
  }
} finally {
  rmSync(dir, { recursive: true, force: true });
}
