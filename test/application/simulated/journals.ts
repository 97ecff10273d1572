/** The journal of jobs is derived on each replica, so no digest compares it. These checks and incidents do. */
import assert from 'node:assert/strict';
import { planRestore } from '../../../src/archive/restore/plan.ts';
import { restoreReplica } from '../../../src/archive/restore/restore.ts';
import { findSource } from '../../../src/archive/restore/source.ts';
import { type Fact, JournalReader } from '../../../src/broker/jobs/events/journal-reader.ts';
import { EVERY_GROUP } from '../../../src/broker/jobs/events/state/journal.ts';
import { openCore } from '../../../src/client/open-core.ts';
import type { Io } from '../../../src/io/io.ts';
import { ADMIN } from '../../../src/protocol/access/user.ts';
import { Op } from '../../../src/protocol/operations.ts';
import type { Server } from '../../../src/server.ts';
import type { Incident } from '../director.ts';
import { BROKER_GROUPS } from '../queues.ts';
import { type Scene, untilWhole } from './scene.ts';

/** Followers have applied every entry by then, and the archive has it. */
const SETTLED_MS = 3_000;

async function factsOf({ derived, stateMachine }: Server, queue: string): Promise<Fact[]> {
  assert.ok(derived !== null && stateMachine !== null);
  const topic = stateMachine.topics.named(queue);
  if (topic === undefined) return [];

  const readerOf = (group: string) =>
    new JournalReader(derived, stateMachine.journal.ownerOf(group, topic.id), stateMachine);
  const steps = readerOf(queue).since(0, Number.MAX_SAFE_INTEGER, readerOf(EVERY_GROUP));
  return (await Array.fromAsync(steps, ({ facts }) => facts)).flat();
}

/** Call it when the queues are empty. */
export async function assertEqualJournals({ application, production, queues }: Scene): Promise<void> {
  const { sites, serving } = production;
  await application.sleep(SETTLED_MS);
  let compared = 0;
  for (const brokerName of BROKER_GROUPS) {
    for (const { name } of queues) {
      const expected = await factsOf(production.leaderOf(brokerName).server, name);
      for (const host of sites.hosts(serving, [brokerName]))
        assert.deepEqual(await factsOf(sites.servers.get(host) as Server, name), expected, `${name} at ${host}`);
      compared += expected.length;
    }
  }
  assert.ok(compared > 0, 'the journals are empty');
}

/** The new replica builds its journal from what the leader sends it. */
export const replacedReplica = (scene: Scene, brokerName: string): Incident => ({
  title: `a replica of ${brokerName} loses its disk`,
  async happen() {
    const { sites, serving } = scene.production;
    await untilWhole(scene);
    const host = scene.random.pick(sites.hosts(serving, [brokerName]));
    sites.empty(host);
    sites.start(host);
    await untilWhole(scene);
  },
});

/** Restores a broker group of one replica from its archive. Call it when the queues are empty, so that nothing is lost. */
export async function restoreGroup(scene: Scene, brokerName: string): Promise<void> {
  const { application, production, workers, log } = scene;
  const { sites, serving } = production;
  const startOn = (host: string): Promise<Io> => new Promise((resolve) => sites.machine(host).start(resolve));
  const [host] = sites.hosts(serving, [brokerName]) as [string];
  log(`${brokerName} is restored from its archive`);
  await workers.stop();
  await application.sleep(SETTLED_MS);
  sites.endComparison();
  sites.empty(host);

  const io = await startOn(host);
  const config = sites.configOf(host);
  const source = await findSource(sites.store.of(io), config, { replaces: true, history: undefined }, Infinity);
  const { plan } = await planRestore(source.history, null);
  await restoreReplica({ io, config, source, plan, isToEnd: true, keepsOffsets: false });
  sites.kill(host);
  sites.start(host);

  await application.until(
    () => `${host} to lead`,
    () => sites.servers.get(host)?.broker?.isEstablished === true,
  );
  const core = openCore(production.clientOptions(await startOn('terminal'), ADMIN), 'terminal');
  await core.askLeader(brokerName, Op.clusterResume, { isCheck: false });
  core.close();
  sites.kill('terminal');
  await untilWhole(scene);
  await workers.start();
}
