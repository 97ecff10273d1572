import { expect, test } from 'vitest';
import { blockIsFree, freeBasePort, PORT_STRIDE, reserveBlock } from '../../../../src/cli/local/local-ports.ts';

const HOST = '127.0.0.1';

test('the ports of a replica that is down are not chosen for another cluster', async () => {
  const base = await freeBasePort(HOST, 3);
  expect(await blockIsFree(HOST, base, 3)).toBe(true);
  for (const overlap of [-2, 0, 2]) expect(await reserveBlock(HOST, base + overlap * PORT_STRIDE, 3)).toBe(false);
});
