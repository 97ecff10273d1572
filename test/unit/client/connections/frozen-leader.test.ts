import { beforeEach, expect, test } from 'vitest';
import type { LedgerClient } from '../../../../src/client/ledger-client.ts';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

const AT = { topic: 't', brokerName: 'g', queueId: 0 };
const [OLD, NEXT] = ['ws://a:1', 'ws://b:1'];

let group: ScriptedGroup;
let client: LedgerClient;

beforeEach(async () => {
  group = new ScriptedGroup();
  client = group.client();
  const known = client.pullConsumer().queues('t');
  await group.clock.run(100);
  await known;
  group.frozen = 1;
});

async function failOver(): Promise<void> {
  await group.clock.run(500);
  group.elect(2);
  group.announce();
  await group.clock.run(50);
}

const attempts = (op: number) => group.requests.filter((request) => request.op === op);

test('a request to a frozen leader is repeated at the next one, under the same key', async () => {
  let outcome = 'pending';
  void client
    .pullConsumer()
    .commit('cg', AT, 7)
    .then(
      () => (outcome = 'committed'),
      (error: LedgerError) => (outcome = error.code),
    );
  await failOver();
  expect(outcome).toBe('committed');
  expect(group.committed.get(0)).toBe(7);
  const commits = attempts(Op.offsetCommit);
  expect(commits.map(({ endpoint }) => endpoint)).toEqual([OLD, NEXT]);
  expect(commits[0]?.key).toBeDefined();
  expect(commits[1]?.key).toEqual(commits[0]?.key);
});

test('a route that names the same leader again, or a leader that is not connected, moves no request', async () => {
  const commit = client.pullConsumer().commit('cg', AT, 7);
  group.kill(2);
  await group.clock.run(500);
  group.announce();
  await group.clock.run(50);
  group.elect(2);
  group.announce();
  await group.clock.run(50);
  expect(attempts(Op.offsetCommit)).toHaveLength(1);
  group.listen(NEXT);
  await group.clock.run(2_000);
  await commit;
  expect(attempts(Op.offsetCommit).map(({ endpoint }) => endpoint)).toEqual([OLD, NEXT]);
});

// Its own success changes the route before the answer arrives. The new leader would hand the leadership on.
test('a transfer of the leadership to the best replica is not repeated at the new leader', async () => {
  const transfer = client
    .admin()
    .transferLeadership('g')
    .catch((error: LedgerError) => error.code);
  await failOver();
  expect(attempts(Op.raftTransfer).map(({ endpoint }) => endpoint)).toEqual([OLD]);
  await group.clock.run(60_000);
  await transfer;
});

test('the route of a new topic does not wait for the frozen leader of another group', async () => {
  group.elect(2);
  const { brokers, topics } = group.route();
  const other = { brokerName: 'h', term: 1, leader: 1, replicas: [{ replicaId: 1, endpoint: OLD }] };
  group.route = () => ({ brokers: [...brokers, other], topics: topics.map((topic) => ({ ...topic, topic: 'new' })) });
  group.announce();
  await group.clock.run(50);
  let found = 0;
  void client
    .pullConsumer()
    .queues('new')
    .then((queues) => (found = queues.length));
  await group.clock.run(50);
  expect(found).toBe(1);
});

test('the cluster status comes from a broker that answers', async () => {
  let clusterId = '';
  void client
    .admin()
    .clusterStatus()
    .then((status) => (clusterId = status.clusterId));
  await group.clock.run(50);
  expect(clusterId).toBe('c');
});
