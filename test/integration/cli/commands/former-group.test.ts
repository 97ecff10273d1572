import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { ClientCore } from '../../../../src/client/client-core.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';

const DAY_MS = 86_400_000;
let cluster: TestCluster;
const ids = new Map<string, string>();

// The job queue moves from b to a with its delayed jobs and its schedule, and then b goes down.
beforeAll(async () => {
  cluster = await TestCluster.start({}, { groups: 2, replicas: 1 });
  await cluster.json('topic', 'create', 'mails', '--workers', '--group', 'b');
  const client = cluster.client({ logger: false });
  const mails = client.jobs('mails');
  for (const dedupKey of ['KEPT', 'RUN', 'REMOVED', 'CANCELLED'])
    ids.set(dedupKey, (await mails.add('', { delayMs: DAY_MS, dedupKey })).msgId);
  await mails.setSchedule('digest', { everyMs: DAY_MS, job: { body: '' } });
  await client.close();

  await cluster.json('topic', 'move', 'mails', '--to', 'a');
  await cluster.local.killGroup('b');
});
afterAll(() => cluster.stop());

test.each([
  ['message status --dedup-key KEPT', 'delayed'],
  ['message status --dedup-key KEPT --group mails', 'delayed'],
  ['message status #KEPT', 'delayed'],
  ['message dedup-key KEPT', '#KEPT'],
  ['message run #RUN --group mails', 'now'],
  ['message remove --dedup-key REMOVED --group mails', 'removed'],
  ['message cancel #CANCELLED', 'is cancelled'],
  ['schedule pause digest', 'paused'],
  ['schedule resume digest', 'digest'],
  ['schedule run digest', 'digest'],
  ['schedule show digest', 'digest'],
])('%s does not wait for the former broker group of a job queue', async (line, output) => {
  const withIds = (text: string) => text.replace(/#(\w+)/, (_, key) => ids.get(key) as string);
  const { askLeader } = ClientCore.prototype;
  const needed: number[] = [];
  const spy = vi.spyOn(ClientCore.prototype, 'askLeader').mockImplementation(function (this: ClientCore, ...request) {
    const [brokerName, op] = request;
    if (brokerName !== 'b') return askLeader.apply(this, request);
    // Any broker group can confirm a route or a name, so a command must end without these answers.
    if (op === Op.route || op === Op.groupList) return new Promise(() => {});
    needed.push(op);
    return askLeader.apply(this, request);
  });
  onTestFinished(() => spy.mockRestore());

  const ran = await cluster.cli(...withIds(line).split(' '), '--topic', 'mails');
  expect(ran).toMatchObject({ exit: 0, stdout: expect.stringContaining(withIds(output)) });
  expect(needed).toEqual([]);
});
