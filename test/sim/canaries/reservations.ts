import { LetterReasons } from '../../../src/broker/streams/retries/letter-reasons.ts';
import { Patience } from '../../../src/client/pop/patience.ts';
import { Renewal } from '../../../src/client/pop/renewal.ts';
import { simulate } from '../../integration/jobs/cluster.ts';
import { Violation } from '../checkers/violation.ts';
import { YOUNG_LOG } from '../workloads/workload.ts';
import { type Canary, patch } from './canary.ts';

const PROMISE = "a live worker's job is not given to another";

/**
 * A job ends while its broker is away for a sixth of its reservation. The reservations of random runs are too short for
 * that.
 */
function shortOutage(seed: number): Promise<void> {
  return simulate(seed, ['a'], async ({ client, sleep, kill, start }) => {
    const app = client();
    await app.admin().createTopic('mails', { queues: 1 });
    await app.jobs('mails').add('x');
    let runs = 0;
    await app.jobs('mails').work(() => sleep(2_000).then(() => runs++), { onError: () => {} });
    await sleep(1_000);
    kill('a');
    await sleep(10_000);
    start('a');
    await sleep(70_000);
    if (runs !== 1) throw new Violation('job taken', `the job ran ${runs} times`);
  });
}

export const RESERVATION_CANARIES: readonly Canary[] = [
  {
    name: 'a worker renews a delivery only once',
    breaks: PROMISE,
    caughtBy: ['job taken'],
    workloads: ['reservations'],
    plant: () => {
      const renewed = new WeakSet<Renewal>();
      return patch(
        Renewal.prototype,
        'renew',
        (original) =>
          function (this: Renewal) {
            return renewed.has(this) ? Promise.resolve() : renewed.add(this) && original.call(this);
          },
      );
    },
  },
  {
    name: 'a worker gives up an acknowledgement after the timeout of a request',
    breaks: PROMISE,
    caughtBy: ['job taken'],
    scenario: shortOutage,
    plant: () => patch(Patience.prototype, 'options', () => () => ({})),
  },
  {
    name: 'retention copies dead letters without their reasons',
    breaks: 'a reason lasts as long as its dead letter',
    caughtBy: ['wrong reason'],
    workloads: ['reservations'],
    config: { ...YOUNG_LOG, backlogPolicy: 'keep' },
    plant: () => patch(LetterReasons.prototype, 'addTo', () => async (_queue, copied) => copied),
  },
];
