import { expect, test } from 'vitest';
import { seeChangelog } from '../../../src/base/changelog.ts';
import type { LedgerError } from '../../../src/protocol/errors.ts';
import { BrokerHarness } from '../../tools/support/fake-broker.ts';
import { FakeSession } from '../../tools/support/fake-session.ts';

function refusalOf(agent: string): LedgerError | null {
  const session = new FakeSession();
  const hello = { minVersion: 1, maxVersion: 1, clientId: session.clientId, namespace: '', zone: '', agent };
  return BrokerHarness.ready({}).broker.opened(session, hello);
}

test.each(['0.1.0', '0.4.0', '0.6.0'])('the Node client %s is refused, and learns what to do', (version) => {
  expect(refusalOf(`ledgermq-node/${version}`)).toMatchObject({
    code: 'UNSUPPORTED_VERSION',
    detail: `this broker needs clients of ledgermq 0.7.0 or newer, but this one is ledgermq-node/${version}; upgrade the package ledgermq in this program. ${seeChangelog('brokers')}`,
  });
});

test.each(['ledgermq-node/0.7.0', 'ledgermq-node/0.10.0', 'ledgermq-node/1.0.1', 'ledgermq-cli', 'ledgermq-go/0.1.0'])(
  '%s is admitted',
  (agent) => expect(refusalOf(agent)).toBeNull(),
);
