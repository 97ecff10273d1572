import { setTimeout as sleep } from 'node:timers/promises';
import type { Prng } from '../../sim/prng.ts';
import type { Account } from './account.ts';
import { nowMs } from './journal.ts';
import type { Production } from './production.ts';
import { BROKER_GROUPS } from './queues.ts';
import { PATIENCE_MS } from './stage.ts';
import type { Workers } from './workers.ts';

/** Longer than the timeout of an operator's call. */
const AWAY_MS = 16_000;
/** Longer than the timeout of a request, and far shorter than a reservation. */
const FREEZE_MS = 4_500;

/** What the application does while a broker group is away. */
type Meanwhile = (brokerName: string) => Promise<unknown>;

interface Incident {
  readonly title: string;
  /** The broker groups that it disturbs. */
  readonly brokerNames: readonly string[];
  /** Resolves when the brokers serve again. */
  happen(production: Production, workers: Workers): Promise<void>;
}

const deployment: Incident = { title: 'a worker is deployed', brokerNames: [], happen: (_production, workers) => workers.deploy() };

const killedLeader = (brokerName: string): Incident => ({
  title: `the leader of ${brokerName} is killed`,
  brokerNames: [brokerName],
  async happen({ cluster }) {
    const leader = await cluster.waitLeader(brokerName, PATIENCE_MS);
    await cluster.kill(leader, brokerName);
    await cluster.restart(leader, PATIENCE_MS, brokerName);
  },
});

const absentGroup = (brokerName: string, meanwhile: Meanwhile): Incident => ({
  title: `broker group ${brokerName} is away`,
  brokerNames: [brokerName],
  async happen({ cluster }) {
    await cluster.killGroup(brokerName);
    await Promise.all([sleep(AWAY_MS), meanwhile(brokerName)]);
    await cluster.restartGroup(brokerName, PATIENCE_MS);
  },
});

const shortOutage: Incident = {
  title: 'no broker answers for a moment',
  brokerNames: BROKER_GROUPS,
  async happen({ cluster }) {
    for (const replica of cluster.replicas) replica.signal('SIGSTOP');
    await sleep(FREEZE_MS);
    for (const replica of cluster.replicas) replica.signal('SIGCONT');
    await cluster.waitReady(undefined, PATIENCE_MS);
  },
};

const promotion: Incident = { title: 'the standby is promoted', brokerNames: BROKER_GROUPS, happen: (production) => production.promote() };

/** One incident after the other. The seed decides their order, their victims and the pauses between them. */
export class Incidents {
  readonly #production: Production;
  readonly #workers: Workers;
  readonly #account: Account;
  #last: Promise<unknown> = Promise.resolve();

  constructor(production: Production, workers: Workers, account: Account) {
    this.#production = production;
    this.#workers = workers;
    this.#account = account;
  }

  /** Each series has every kind of incident. */
  async run(series: number, random: Prng, meanwhile: Meanwhile, log: (text: string) => void): Promise<void> {
    for (let done = 0; done < series; done++) {
      const all = [
        deployment,
        deployment,
        ...BROKER_GROUPS.map(killedLeader),
        absentGroup(random.pick(BROKER_GROUPS), meanwhile),
        shortOutage,
        promotion,
        promotion,
      ];
      for (const incident of random.shuffle(all)) {
        const { title, brokerNames, happen } = incident;
        await sleep(random.between(3_000, 9_000));
        await this.alone(async () => {
          if (incident === promotion) await this.#production.untilStandbyFollows();
          const outage = { brokerNames, beganMs: nowMs(), endedMs: Infinity };
          if (brokerNames.length > 0) this.#account.outages.push(outage);
          await happen(this.#production, this.#workers);
          // For a worker that is not back yet, the next outage would continue this one, and both together could outlast a reservation.
          await this.#workers.untilConnected();
          outage.endedMs = nowMs();
          log(`${Math.round(outage.beganMs)}…${Math.round(outage.endedMs)}: ${title}`);
          // Real sites share no cores. Here, nine replicas that load the archive would stretch any outage of the other site.
          if (incident === promotion) await this.#production.rejoin();
        });
      }
    }
  }

  /** Runs `work` while no incident happens. */
  alone<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => undefined);
    return result;
  }
}
