import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test, vi } from 'vitest';
import { authority } from '../../../tools/support/certificates.ts';
import { type FakeBrokers, fakeBrokers } from '../../../tools/support/cli/fake-brokers.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

const ca = authority();
let brokers: FakeBrokers | null = null;
afterEach(async () => {
  vi.unstubAllEnvs();
  await brokers?.close();
});

test('commands use TLS for an address with wss://, and say what is wrong with the certificate', async () => {
  brokers = await fakeBrokers(() => undefined, 2, ca.issue({ names: ['127.0.0.1'] }));
  const endpoint = (brokers.endpoints[0] as string).replace('ws:', 'wss:');
  const file = join(tempDisk().directory, 'ca.pem');
  vi.stubEnv('LEDGERMQ_CA_FILE', file);
  const missing = await cli(['raft', 'status', '--endpoint', endpoint]);
  expect(missing).toMatchObject({ exit: 2, stdout: '', stderr: expect.stringContaining(file) });

  writeFileSync(file, ca.cert);
  const status = await cli(['raft', 'status', '--endpoint', endpoint, '--json']);
  expect(status).toMatchObject({ exit: 0, stderr: '' });
  // The brokers announce ws:// addresses.
  expect(JSON.parse(status.stdout).replicas.map(({ reachable }: { reachable: boolean }) => reachable)).toEqual([
    true,
    true,
    true,
  ]);

  writeFileSync(file, authority().cert);
  const commands = [
    ['raft', 'status'],
    ['send', 't', '--body', 'x'],
  ];
  const refused = await Promise.all(commands.map((command) => cli([...command, '--endpoint', endpoint])));
  for (const ran of refused)
    expect(ran).toMatchObject({ exit: 3, stdout: '', stderr: expect.stringContaining('a CA that is not trusted') });
});
