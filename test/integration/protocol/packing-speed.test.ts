import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';

const moduleUrl = (name: string): string =>
  JSON.stringify(new URL(`../../../src/protocol/${name}`, import.meta.url).href);

const PROGRAM = `
  import { pack } from ${moduleUrl('msgpack.ts')};
  import { PeerChannel } from ${moduleUrl('peer-frame-handshake.ts')};
  const own = { clusterId: 'x', brokerName: 'a', replicaId: 1, incarnation: 'one', formedWith: { 1: 'one', 2: 'two' } };
  for (let i = 0; i < 20; i++) new PeerChannel({ role: 'dialer', own, secret: '', random: { fill() {} }, send() {} }).open();
  const bodies = [{ a: 1 }, { topics: [] }, { errors: [0] }, { b: 1, c: 'x' }, { d: 1, e: { f: 1 } }, { g: 2, h: 1.5 }];
  for (let i = 0; i < 30_000; i++) pack(bodies[i % bodies.length]);
`;

test('after the hello of a formed group, V8 keeps the optimized code that packs maps', () => {
  const flags = ['--trace-opt', '--trace-deopt', '--no-concurrent-recompilation', '--input-type=module'];
  const lines = execFileSync(process.execPath, [...flags, '-e', PROGRAM], { encoding: 'utf8', maxBuffer: 2 ** 26 })
    .split('\n')
    .filter((line) => line.includes('writePlainObject'));
  expect(lines.length).toBeGreaterThan(0);
  expect(lines.filter((line) => line.includes('bailout')).length).toBeLessThan(5);
});
