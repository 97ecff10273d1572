/** From 3.13 on, Python checks certificates as `openssl verify -x509_strict` does. */
import { execFileSync, spawnSync } from 'node:child_process';
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { authority } from '../../tools/support/certificates.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

const DOCS = join(import.meta.dirname, '../../../docs');

const recipesIn = (page: string): string[] =>
  [...readFileSync(join(DOCS, page), 'utf8').matchAll(/```sh\n(.*?)```/gs)]
    .map(([, block = '']) => block)
    .filter((block) => block.includes('openssl req'));

function strictVerdict(cwd: string, purpose: string): string {
  const args = ['verify', '-x509_strict', '-purpose', purpose, '-CAfile', 'ca.crt', 'tls.crt'];
  const { stdout, stderr } = spawnSync('openssl', args, { cwd, encoding: 'utf8' });
  return `${stdout}${stderr}`.trim();
}

test("each recipe of the manual makes certificates that pass a strict check, as a server's and as a peer's", () => {
  const pages = globSync('**/*.md', { cwd: DOCS }).filter((page) => recipesIn(page).length > 0);
  expect(pages).toContain('operations/servers.md');

  for (const page of pages) {
    const { directory } = tempDisk();
    execFileSync('sh', ['-ec', recipesIn(page).join('\n')], { cwd: directory, stdio: 'pipe' });
    const [certificate = ''] = globSync(join(directory, '**/tls.crt'));
    for (const purpose of ['sslserver', 'sslclient'])
      expect(strictVerdict(dirname(certificate), purpose), page).toBe('tls.crt: OK');
  }
});

test("the tests' own CA passes it, too", () => {
  const { directory } = tempDisk();
  const ca = authority();
  writeFileSync(join(directory, 'ca.crt'), ca.cert);
  writeFileSync(join(directory, 'tls.crt'), ca.issue({ names: ['localhost'] }).cert);

  expect(strictVerdict(directory, 'sslserver')).toBe('tls.crt: OK');
});
