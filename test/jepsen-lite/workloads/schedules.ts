import type { LedgerClient, MessageQueue } from '../../../src/index.ts';
import { type OccurrencePage, readOccurrences, STEADY, STEADY_MS } from '../../sim/checkers/occurrences.ts';
import { type Lane, Pace } from './lane.ts';
import { ensureTopic, queueName, type Stage, type Workload, waitFor } from './workload.ts';

const TOPIC = 'chaos-schedules';
const NAMES = [`${STEADY}-1`, `${STEADY}-2`, `${STEADY}-3`, 'latest'];
const OPERATIONS_PER_S = 8;
const CATCH_UP_TIMEOUT_MS = 60_000;

/**
 * Schedules that are due every second, and are set again all the time: no occurrence is early, missing or stored twice.
 */
export class SchedulesWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #readLane: Lane;
  readonly #running: Promise<void>[] = [];
  /** The next offset of each queue. */
  readonly #offsets = new Map<MessageQueue, number>();

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
    this.#readLane = stage.lane(0);
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, TOPIC, { queues: 1 });
    for (const queue of await this.#client.pullConsumer().queues(TOPIC)) this.#offsets.set(queue, 0);
    const lane = this.#stage.lane(1);
    this.#running.push(
      this.#repeat(() => this.#set(lane)),
      this.#repeat(() => this.#read()),
    );
  }

  async drain(): Promise<void> {
    await Promise.all(this.#running);
    const admin = this.#client.admin();
    await this.#readLane.ask('overdue', {}, async () => {
      let overdueMs = 0;
      await waitFor(async () => {
        const { schedules } = await admin.listSchedules(TOPIC);
        overdueMs = Math.max(0, ...schedules.map((schedule) => schedule.overdueMs));
        return overdueMs < STEADY_MS;
      }, CATCH_UP_TIMEOUT_MS);
      return { overdueMs };
    });
    // Paused schedules leave the log still, so that the replicas and the archive can be compared.
    for (const name of NAMES) await admin.pauseSchedule(TOPIC, name).catch(() => null);
    while ((await this.#read()) > 0);
  }

  async #repeat(work: () => Promise<unknown>): Promise<void> {
    const pace = new Pace(OPERATIONS_PER_S);
    while (!this.#stage.stop.aborted) {
      await pace.next();
      await work();
    }
  }

  /** Another body makes a new revision, which drops the messages in flight. */
  #set(lane: Lane): Promise<unknown> {
    const { prng } = this.#stage;
    const name = prng.pick(NAMES);
    const message = { topic: TOPIC, body: prng.pick(['a', 'b']) };
    const times = name.startsWith(STEADY) ? ({ everyMs: STEADY_MS, missed: 'all' } as const) : { cron: '* * * * * *' };
    return lane.change('schedule', { name }, async () => {
      await this.#client.admin().setSchedule(name, { ...times, message });
      return {};
    });
  }

  /** @returns the number of messages */
  async #read(): Promise<number> {
    let count = 0;
    for (const [queue, offset] of this.#offsets) {
      await this.#readLane.ask(
        'occurrences',
        { queue: queueName(queue) },
        async (): Promise<{ page: OccurrencePage }> => {
          const page = await readOccurrences(this.#client, queue, offset);
          this.#offsets.set(queue, page.offset + page.stored.length);
          count += page.stored.length;
          return { page };
        },
      );
    }
    return count;
  }
}
