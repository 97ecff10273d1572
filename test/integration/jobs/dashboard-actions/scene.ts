import { expect } from 'vitest';
import { LedgerClient } from '../../../../src/index.ts';
import { Prng } from '../../../sim/prng.ts';
import { type Cluster, hostOf, simulate } from '../cluster.ts';
import { type Dialog, Operator, type Report } from './operator.ts';

export const HOUR_MS = 3_600_000;
/** Nothing becomes due by itself during a case. */
export const LATE_RETRIES = { retryDelaysMs: [HOUR_MS] } as const;

const ROUND_TRIP_MS = 20;
/** Longer than an action waits for a broker group. */
const SILENCE_MS = 20_000;
/** Time for an election, and for gossip to bring a broker group what it has missed. */
const RECOVERY_MS = 15_000;

/**
 * `down`: a broker group is down before the page opens. `goesDown`: it stops while the dialog is open. The others begin
 * while the action runs; with `silence`, a broker group gets the requests, but its answers do not arrive.
 */
const INCIDENTS = [
  'none',
  'none',
  'none',
  'down',
  'goesDown',
  'leaderDies',
  'leaderDies',
  'transfer',
  'silence',
] as const;
type Incident = (typeof INCIDENTS)[number];

export type Case = (scene: Scene) => Promise<void>;

/** Runs a case in a cluster of its own. A failure tells what the seed has drawn. */
export async function play(seed: number, run: Case): Promise<void> {
  const prng = new Prng(seed);
  const incident = prng.pick(INCIDENTS);
  const hasElection = incident === 'leaderDies' || incident === 'transfer';
  const isOutage = incident === 'down' || incident === 'goesDown';
  const brokerNames = isOutage || prng.chance(0.6) ? ['a', 'b'] : ['a'];
  const replicaIds = hasElection ? [1, 2, 3] : [1];
  const story = [`${run.name} in ${brokerNames.join(' and ')}, incident ${incident}`];

  const application = (cluster: Cluster) => run(new Scene(cluster, { prng, incident, brokerNames, replicaIds, story }));
  await simulate(seed, brokerNames, application, {}, replicaIds).catch((error: unknown) => {
    throw new Error([String(error), ...story].join('\n- '), { cause: error });
  });
}

interface Drawn {
  readonly prng: Prng;
  readonly incident: Incident;
  readonly brokerNames: readonly string[];
  readonly replicaIds: readonly number[];
  readonly story: string[];
}

/** The cluster of one case, with its operator and its incident. */
export class Scene {
  readonly prng: Prng;
  readonly brokerNames: readonly string[];
  /** The application's client. It shares nothing with the dashboard. */
  readonly app: LedgerClient;
  readonly operator: Operator;
  /** The broker group that is down when the page opens. */
  readonly missing: string | null;
  readonly #cluster: Cluster;
  readonly #drawn: Drawn;
  readonly #victim: string;

  constructor(cluster: Cluster, drawn: Drawn) {
    this.#cluster = cluster;
    this.#drawn = drawn;
    this.#victim = drawn.prng.pick(drawn.brokerNames);
    this.prng = drawn.prng;
    this.brokerNames = drawn.brokerNames;
    this.app = cluster.client();
    this.operator = new Operator(cluster.options, (what, value) => this.note(what, value));
    this.missing = drawn.incident === 'down' ? this.#victim : null;
  }

  /** The brokers may act, and their answer does not reach the dashboard. */
  get hidesOutcome(): boolean {
    return this.#drawn.incident === 'silence';
  }

  client(clientId: string): LedgerClient {
    return new LedgerClient({ ...this.#cluster.options, clientId });
  }

  sleep(ms: number): Promise<void> {
    return this.#cluster.sleep(ms);
  }

  wallMs(): number {
    return this.#cluster.options.io.clock.wallMs();
  }

  /** Adds a line to the message of a failure. */
  note(what: string, value: unknown): void {
    this.#drawn.story.push(`${what}: ${JSON.stringify(value)}`);
  }

  /** Call it when the state is built, before the operator looks at it. */
  async openPage(): Promise<void> {
    await this.operator.openOverview();
    if (this.missing !== null) this.#cluster.kill(this.missing);
    await this.sleep(this.prng.pick([0, 6_000]));
  }

  /**
   * Presses the dialog's button during the incident, and returns when the cluster is whole again.
   * @param dialog null: it could not count, and has no button
   * @param changes one of them may happen while the dialog is open
   */
  async confirm<R extends Report>(
    dialog: Dialog<R> | null,
    changes: Readonly<Record<string, () => Promise<unknown>>>,
  ): Promise<Confirmed<R>> {
    const { incident } = this.#drawn;
    if (this.missing === null) expect(dialog, 'the dialog of a whole cluster').not.toBeNull();
    if (dialog === null) {
      await this.#recover();
      return { report: null, isChanged: false, isRepeated: false };
    }

    const isChanged = this.missing === null && this.prng.chance(0.4);
    if (isChanged) {
      const [name, change] = this.prng.pick(Object.entries(changes));
      this.note('meanwhile', name);
      await change();
    }

    if (incident === 'goesDown') this.#cluster.kill(this.#victim);
    const first = await this.#pressDuringIncident(dialog);
    this.note('report', first);
    const isSurvivable = incident === 'none' || incident === 'leaderDies' || incident === 'transfer';
    if (isSurvivable && !isChanged) expect(first, 'the report of an action without an obstacle').toMatchObject(DONE);
    await this.#recover();

    // The dialog stays open after an error, and if the browser has lost the answer.
    const isRepeated = this.prng.chance(first === null ? 0.5 : 0.25);
    if (!isRepeated) return { report: first, isChanged, isRepeated };
    const report = await dialog.press();
    this.note('report of the second press', report);
    return { report, isChanged, isRepeated };
  }

  async #pressDuringIncident<R extends Report>(dialog: Dialog<R>): Promise<R | null> {
    const { incident, replicaIds } = this.#drawn;
    if (incident === 'none' || incident === 'down' || incident === 'goesDown') return dialog.press();

    const admin = this.app.admin();
    const leader = (await admin.raftStatus()).find((one) => one.brokerName === this.#victim && one.role === 'leader');
    const host = hostOf(this.#victim, leader?.replicaId ?? 0);
    expect(leader).toBeDefined();
    this.#setRoundTrips(ROUND_TRIP_MS);
    const pressed = dialog.press();
    // Most actions take a few round trips, and a replay takes some for each letter.
    await Promise.race([pressed, this.sleep(ROUND_TRIP_MS * this.prng.pick([1, 2, 4, 20]) * this.prng.unit())]);

    if (incident === 'leaderDies') this.#cluster.kill(host, this.prng.pick(['kill', 'power']));
    if (incident === 'transfer')
      await admin.transferLeadership(
        this.#victim,
        replicaIds.find((id) => id !== leader?.replicaId),
      );
    if (incident === 'silence') {
      this.#cluster.links.set(host, 'application', { cut: true });
      await this.sleep(SILENCE_MS);
    }

    const report = await pressed;
    this.#cluster.links.heal();
    return report;
  }

  #setRoundTrips(ms: number): void {
    for (const brokerName of this.brokerNames)
      for (const replicaId of this.#drawn.replicaIds) this.#cluster.setRoundTrip(hostOf(brokerName, replicaId), ms);
  }

  async #recover(): Promise<void> {
    const { incident } = this.#drawn;
    if (incident === 'down' || incident === 'goesDown') this.#cluster.start(this.#victim);
    if (incident !== 'none') await this.sleep(RECOVERY_MS);
  }
}

const DONE = { isComplete: true } as const;

interface Confirmed<R> {
  /** What the operator saw last; null: an error, or a dialog without a button. */
  readonly report: R | null;
  readonly isChanged: boolean;
  readonly isRepeated: boolean;
}
