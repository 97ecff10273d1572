import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { nodeRefusal } from '../../../src/base/oldest-node.ts';
import { CONTEXT, parseCopy, parseDockerfile } from './dockerfile.ts';

describe('k8s/Dockerfile', () => {
  const stages = parseDockerfile();
  const last = stages.at(-1);

  test('all stages have the same supported Node, in an exact version', () => {
    const [, version = ''] = /^node:(\d+\.\d+\.\d+)-/.exec(last?.image ?? '') ?? [];
    for (const { image } of stages) expect(image).toBe(`node:${version}-trixie-slim`);
    expect(nodeRefusal({ node: version })).toBeNull();
  });

  test('what it copies is there, and nothing from outside comes into the last stage', () => {
    const copies = stages.flatMap(({ instructions }) => instructions).filter(({ name }) => name === 'COPY');
    expect(copies.length).toBeGreaterThan(3);
    for (const { from, sources } of copies.map(({ text }) => parseCopy(text))) {
      if (from === null)
        for (const source of sources) expect([source, existsSync(join(CONTEXT, source))]).toEqual([source, true]);
      else expect(stages.slice(0, -1).map(({ name }) => name)).toContain(from);
    }
    const own = last?.instructions.filter(({ name, text }) => name === 'COPY' && parseCopy(text).from === null);
    expect(own).toEqual([]);
  });

  test('.dockerignore lets into the build what it copies, and nothing else', () => {
    const [first, ...exceptions] = readFileSync(join(CONTEXT, '.dockerignore'), 'utf8').match(/^[^#\n].*$/gm) ?? [];
    const copies = stages.flatMap(({ instructions }) =>
      instructions.filter(({ name }) => name === 'COPY').map(({ text }) => parseCopy(text)),
    );
    const copied = copies.flatMap(({ from, sources }) => (from === null ? sources : []));
    expect([first, ...exceptions.toSorted()]).toEqual(['*', ...copied.map((source) => `!${source}`).toSorted()]);
  });

  test('the image has LICENSE and NOTICE', () => {
    const copied = last?.instructions
      .filter(({ name }) => name === 'COPY')
      .flatMap(({ text }) => parseCopy(text).sources);
    expect(copied).toEqual(expect.arrayContaining(['/src/LICENSE', '/src/NOTICE']));
  });

  test('it does not run as root, and its program is the one that the manifests call', () => {
    const users = last?.instructions.filter(({ name }) => name === 'USER').map(({ text }) => text);
    expect(users).toEqual(['10001:10001']);
    const wrapper = last?.instructions.find(
      ({ name, text }) => name === 'RUN' && text.includes('/usr/local/bin/ledgermq'),
    )?.text;
    // Like RUNTIME_FLAGS in src/cli/local/local-replica.ts, which has the reasons.
    expect(wrapper).toContain(
      'exec node --initial-old-space-size=128 --max-semi-space-size=2 /app/dist/cli/main.js "$@"',
    );
  });
});
