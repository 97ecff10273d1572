import { afterEach, expect, test } from 'vitest';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { type FakeBrokers, fakeBrokers } from '../../../tools/support/cli/fake-brokers.ts';
import { ScriptedGroup, SeededRandom } from '../../../tools/support/scripted-broker.ts';

let brokers: FakeBrokers | null = null;
afterEach(() => brokers?.close());

test('the status of each replica comes once, also if the client knows it by another address', async () => {
  brokers = await fakeBrokers(() => undefined);
  await using client = new LedgerClient({ endpoints: `${brokers.endpoints[0]}/` });
  expect((await client.admin().raftStatus()).map(({ replicaId }) => replicaId)).toEqual([1, 2, 3]);
});

test('a queue that does not exist is an error at once', async () => {
  brokers = await fakeBrokers((_replica, { op }) => (op === Op.messageGet ? 'QUEUE_NOT_FOUND' : undefined));
  await using client = new LedgerClient({ endpoints: brokers.endpoints });
  const asked = client.admin().message({ topic: 't', brokerName: 'a', queueId: 99, offset: 0 });
  await expect(asked).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
  expect(brokers.asked).toEqual([[2, Op.messageGet]]);
});

test('a replica that refuses connections is not waited for, and answers again when it is back', async () => {
  const group = new ScriptedGroup();
  const io = { clock: group.clock, random: new SeededRandom(), net: group.net };
  const core = openCore({ endpoints: group.endpoints, logger: false, io }, 'test');
  const outcomes: string[] = [];
  const ask = (): void =>
    void core.askReplica('ws://d:1', Op.route, { topics: [] }).then(
      () => outcomes.push('answered'),
      ({ code, detail }) => outcomes.push(`${code} ${detail}`),
    );
  ask();
  await group.clock.run(100);
  ask();
  await group.clock.run(1);
  const refused = 'NO_ROUTE the replica does not answer (ws://d:1: connection refused)';
  expect(outcomes).toEqual([refused, refused]);
  group.listen('ws://d:1');
  await group.clock.run(1_100);
  ask();
  await group.clock.run(100);
  expect(outcomes[2]).toBe('answered');
  core.close();
});
