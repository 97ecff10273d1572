import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, test } from 'vitest';
import { cli } from '../../../tools/support/cli/run.ts';

test('command line: dashboard names the port that is in use', async () => {
  const other = createServer().listen(0, '127.0.0.1');
  await once(other, 'listening');
  const { port } = other.address() as AddressInfo;
  // The dashboard connects when somebody looks, so no broker is needed.
  const ran = await cli(['dashboard', '--port', String(port), '--endpoint', 'ws://broker.invalid:7460']);
  expect(ran).toEqual({
    exit: 2,
    stdout: '',
    stderr: `ledgermq: --port: ${port} is in use; choose another port, or 0 for a free one\n`,
  });
  other.close();
});
