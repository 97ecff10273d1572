import { NonRetryableError, type PoppedMessage } from '../../../src/index.ts';
import type { Cluster } from './cluster.ts';

/** A queue whose service is down at first. Its jobs then become dead letters. */
export async function outage({ client, sleep }: Cluster, workMs = 0) {
  const app = client();
  await app.admin().createTopic('mails', { queues: 2 });
  const [mails, service, ran] = [app.jobs('mails'), { isDown: true }, [] as PoppedMessage[]];
  const handler = async (job: PoppedMessage): Promise<void> => {
    if (service.isDown) throw new NonRetryableError('down');
    ran.push(job);
    await sleep(workMs);
  };
  await mails.work(handler, { onError: () => {} });
  const recover = async (): Promise<void> => {
    await sleep(1_000);
    service.isDown = false;
  };
  const dead = async (): Promise<number> =>
    (await app.admin().describeGroup('mails')).reduce((sum, { pop }) => sum + (pop?.deadLetters ?? 0), 0);
  return {
    app,
    mails,
    service,
    ran,
    recover,
    dead,
    bodies: () => ran.map((job) => job.text()).sort((a, b) => a.localeCompare(b)),
  };
}
