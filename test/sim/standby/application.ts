import { recordOf, type Takeover } from '../../../src/standby/handover.ts';
import { Violation } from '../checkers/violation.ts';
import { ensureTopic, insist, sleep, unlessLedgerError } from '../workloads/workload.ts';
import { otherOf, SITES, type SiteName, type TwoSites } from './two-sites.ts';

export const STREAM = 'orders';
const JOBS = 'mails';
/** An acknowledgement may be on its way when its leader stops. */
const IN_FLIGHT_MS = 2_000;

interface Acknowledged {
  readonly brokerName: string;
  readonly atMs: number;
}

/** A takeover that did not wait for the other site. */
interface Forced {
  readonly brokerName: string;
  readonly takeover: Takeover;
  /** When the replaced site last had a leader that served. */
  servedUntilMs: number;
}

/**
 * Clients that never restart and know both sites: they send to a stream and to a job queue, some with a delay, and
 * consume both. It checks that two sites serve a group only after a forced promotion, and that only such a promotion
 * loses or repeats what was acknowledged.
 */
export class Application {
  isSending = true;
  /** By body. */
  readonly acknowledged = new Map<string, Acknowledged>();
  readonly handled = new Set<string>();
  /** By group and generation. */
  readonly forced = new Map<string, Forced>();
  readonly #world: TwoSites;
  /** Of the stream's messages, by body. */
  readonly #places = new Map<string, string>();
  readonly #twice: string[] = [];
  #unsettled = 0;

  constructor(world: TwoSites, meanPauseMs = 150) {
    this.#world = world;
    world.checks.push(() => this.#checkLeaders());
    const prng = world.prng.fork();
    world.client(async (client, io) => {
      for (const topic of [STREAM, JOBS]) await ensureTopic(io, client, topic, 2);
      const consumer = client.consumer({
        group: 'billing',
        topics: [STREAM],
        consumeFromWhere: 'first',
        handler: (message) =>
          this.#read(message.text().trim(), `${message.brokerName}/${message.queueId}@${message.offset}`),
      });
      await insist(io, () => consumer.start());
      await insist(io, () =>
        client.jobs(JOBS).work((job) => void this.handled.add(job.text().trim()), { invisibleMs: 5_000 }),
      );
      const producer = client.producer({ compressType: 'none' });
      for (let n = 0; ; n++, await sleep(io, prng.exponential(meanPauseMs))) {
        if (!this.isSending) continue;
        const [topic, delay] = [prng.pick([STREAM, JOBS]), prng.chance(0.1) ? { delayMs: prng.between(1, 8_000) } : {}];
        this.#unsettled++;
        producer
          .send({ topic, body: String(n).padEnd(prng.between(10, 9_000)), ...delay })
          .then(
            ({ brokerName }) => this.acknowledged.set(String(n), { brokerName, atMs: world.wallMs }),
            unlessLedgerError,
          )
          .catch((error: unknown) =>
            io.clock.setTimer(0, () => {
              throw error;
            }),
          )
          .finally(() => this.#unsettled--);
      }
    });
  }

  /** Waits until each broker group has acknowledged another send. */
  async untilServed(): Promise<void> {
    const sinceMs = this.#world.wallMs;
    const isServed = (group: string): boolean =>
      [...this.acknowledged.values()].some((one) => one.brokerName === group && one.atMs > sinceMs);
    await this.#world.until('all groups acknowledge sends', () => this.#world.groups.every(isServed));
  }

  /** Stops the sends, and waits until all are handled. @returns the bodies that forced promotions have lost */
  async finish(): Promise<string[]> {
    this.isSending = false;
    await this.#world.until('all sends have ended', () => this.#unsettled === 0, 300_000);
    const missing = (): [string, Acknowledged][] => [...this.acknowledged].filter(([body]) => !this.handled.has(body));
    const unexcused = (): string[] => missing().flatMap(([body, sent]) => (this.#mayBeLost(sent) ? [] : body));
    for (
      let passedMs = 0;
      missing().length > 0 && passedMs < (unexcused().length > 0 ? 90_000 : 10_000);
      passedMs += 500
    )
      await this.#world.pass(500);
    const [lost] = unexcused();
    if (lost !== undefined)
      throw new Violation(
        'lost',
        `message ${lost} was acknowledged, and never handled: ${JSON.stringify(this.acknowledged.get(lost))}`,
      );
    if (this.forced.size === 0 && this.#twice.length > 0) throw new Violation('duplicated', this.#twice[0] as string);
    return missing().map(([body]) => body);
  }

  #read(body: string, place: string): void {
    this.handled.add(body);
    const before = this.#places.get(body) ?? place;
    if (before !== place) this.#twice.push(`message ${body} is at ${before} and at ${place}`);
    this.#places.set(body, place);
  }

  #mayBeLost({ brokerName, atMs }: Acknowledged): boolean {
    return [...this.forced.values()].some(
      (one) =>
        one.brokerName === brokerName &&
        atMs >= one.takeover.point.logTimeMs &&
        atMs <= one.servedUntilMs + IN_FLIGHT_MS,
    );
  }

  async #checkLeaders(): Promise<void> {
    const world = this.#world;
    const now = await world.handovers();
    for (const brokerName of world.groups) {
      const { takeover, generation, site = 'east' } = recordOf(now, brokerName) ?? {};
      const key = `${brokerName} ${generation}`;
      if (takeover?.isComplete === false && !this.forced.has(key))
        this.forced.set(key, { brokerName, takeover, servedUntilMs: world.wallMs });
      const replaced = world.leader(otherOf(site as SiteName), brokerName);
      if (replaced === undefined || (takeover === null && generation !== 0)) continue;
      const forced = this.forced.get(key);
      // A leader that is cut off from its followers does not know at once that it has lost its term.
      if (forced !== undefined) forced.servedUntilMs = world.wallMs;
      else if (
        takeover !== undefined &&
        replaced.replica?.quorumIsFresh() === true &&
        SITES.every((each) => world.leader(each, brokerName))
      )
        throw new Violation('two sites', `both serve broker group ${brokerName} after a planned promotion`);
    }
  }
}
