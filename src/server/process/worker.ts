/** The thread of startBroker(). Its end closes all files, sockets and timers that a failed replica has left open. */
import { once } from 'node:events';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { type BrokerConfig, ConfigError, type Configuration } from '../../config.ts';
import type { Clock } from '../../io/clock.ts';
import { nodeIo } from '../../io/node/io.ts';
import { sleep } from '../../io/waits.ts';
import type { Server } from '../replica-server.ts';
import { startServer } from '../start-server.ts';
import { directoryLost } from './directory-watch.ts';
import type { FromBroker } from './start-broker.ts';
import { explainStart } from './start-failure.ts';

const READY_POLL_MS = 5;

const application = parentPort as MessagePort;
const notify = (message: FromBroker): void => application.postMessage(message);

/** Ends the thread, not the process. */
function fail(error: unknown): never {
  const problems = error instanceof ConfigError ? error.problems : null;
  notify({ kind: 'failed', error: error instanceof Error ? error : new Error(String(error)), problems });
  process.exit(1);
}

/**
 * The only voter of a group elects itself at once. Others are not waited for: their peers may start only after this
 * application has.
 */
async function untilServing(server: Server, { replicas, replicaId }: BrokerConfig, clock: Clock): Promise<void> {
  const voters = (): readonly number[] => server.replica?.membership().voters ?? replicas.map((each) => each.replicaId);
  while (server.broker?.ready !== true && voters().every((id) => id === replicaId)) await sleep(clock, READY_POLL_MS);
}

async function run({ config, settings, warnings }: Configuration): Promise<void> {
  const io = nodeIo();
  const server = await startServer(config, io, { settings, warnings }).catch((error: unknown) =>
    fail(explainStart(error, config)),
  );
  void directoryLost(config.dataDir).then(fail);
  void server.ended.then((error) => fail(explainStart(error, config)));
  await untilServing(server, config, io.clock);
  notify({ kind: 'started' });
  await once(application, 'message');
  await server.drain();
  await server.stop();
  process.exit(0);
}

run(workerData as Configuration).catch(fail);
