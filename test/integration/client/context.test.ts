import { expect, test } from 'vitest';
import * as ledgermq from '../../../src/index.ts';
import { startTestBroker } from '../../../src/testing.ts';

const { EXPECTED, tenantsOfCalls } = await import(new URL('context-probe.mjs', import.meta.url).href);

test("no function of the application runs in a stranger's asynchronous context", async () => {
  await using broker = await startTestBroker();
  expect(await tenantsOfCalls(ledgermq, broker.endpoint)).toEqual(EXPECTED);
});
