import { expect, test } from 'vitest';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import { BrokerHarness } from '../../../tools/support/fake-broker.ts';
import { FakeSession } from '../../../tools/support/fake-session.ts';

function refusalOf(agent: string, more: { readonly agentVersion?: string } = {}): LedgerError | null {
  const session = new FakeSession();
  const hello = { minVersion: 1, maxVersion: 1, clientId: session.clientId, namespace: '', zone: '', agent };
  return BrokerHarness.ready({}).broker.opened(session, { ...hello, ...more });
}

test.each(['ledgermq-node/0.1.0', 'ledgermq-node/0.7.0', 'ledgermq-cli'])(
  '%s is refused, and learns what to do',
  (agent) => {
    expect(refusalOf(agent)).toMatchObject({
      code: 'UNSUPPORTED_VERSION',
      detail: `this broker needs clients of ledgermq 0.8.0 or newer, but this one is ${agent}; upgrade the package ledgermq in this program`,
    });
  },
);

test.each([
  'ledgermq-node/0.8.0',
  'ledgermq-node/0.10.0',
  'ledgermq-node/1.0.1',
  'ledgermq-cli/0.9.0',
  'ledgermq-go/0.1.0',
])('%s is admitted', (agent) => expect(refusalOf(agent)).toBeNull());

test('the commands of 0.8.0, which name their version apart, are admitted', () => {
  expect(refusalOf('ledgermq-cli', { agentVersion: '0.8.0' })).toBeNull();
});
