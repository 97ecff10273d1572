/** One worker process. Arguments: the setup's directory and endpoint. */
import { setTimeout as sleep } from 'node:timers/promises';
import { QUEUES } from '../../application/queues.ts';
import { Worker } from '../../application/worker.ts';
import { REAL_FEATURES } from './features.ts';
import { RealSetup } from './setup.ts';

const [directory, endpoint] = process.argv.slice(2) as [string, string];
const worker = new Worker(new RealSetup(directory, endpoint), `process-${process.pid}`, REAL_FEATURES);
const { client } = worker;

/** Resolves when the leaders of all broker groups have answered this process. */
async function untilConnected(): Promise<void> {
  const queue = client.jobs('mails-spread');
  while (process.connected && (await queue.counts().catch(() => null))?.failed.length !== 0) await sleep(100);
}

// The process must end by itself once the client is closed.
process.once('SIGTERM', () => client.close().then(() => process.disconnect?.()));
process.once('disconnect', () => client.close());
process.on('message', () => untilConnected().then(() => process.send?.('connected')));
await Promise.all(QUEUES.map((queue) => worker.work(queue)));
process.send?.('ready');
