import type { Consumer, LedgerClient, MessageQueue } from '../../../src/index.ts';
import type { Account } from '../checkers/account.ts';
import { type Lane, Pace } from './lane.ts';
import { drainGroup, PollRecorder, readWholeTopic, reportedDrops } from './reading.ts';
import { send } from './sending.ts';
import { ensureTopic, type Stage, type Workload } from './workload.ts';

/** Also the name of the group that consumes it. */
const TOPIC = 'chaos-account';
/** Has an offset, and never consumes. */
const FORGOTTEN = 'chaos-resets-forgotten';
const [SEND_LANE, POLL_LANE, AUDIT_LANE] = [0, 1, 2];
const SENDS_PER_S = 5;
const AUDITS_PER_S = 2;
const BODY_BYTES = 64;
const TIMEOUT_MS = 120_000;

/**
 * The backlog of a forgotten group outlasts full disks. Only the limit of the log's size deletes it, and each such
 * message is reported.
 */
export class AccountWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #recorder: PollRecorder;
  readonly #consumer: Consumer;
  readonly #lane: Lane;
  readonly #running: Promise<void>[] = [];

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
    this.#lane = stage.lane(AUDIT_LANE);
    this.#recorder = new PollRecorder(stage.lane(POLL_LANE), TOPIC, `w${stage.id}`);
    this.#consumer = this.#client.consumer({
      group: TOPIC,
      topic: TOPIC,
      consumeFromWhere: 'first',
      batchHandler: this.#recorder.take,
    });
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, TOPIC, { queues: 1 });
    const queue = (await this.#client.pullConsumer().queues(TOPIC))[0] as MessageQueue;
    await this.#client.admin().resetOffset(FORGOTTEN, queue, 0);
    await this.#consumer.start();
    this.#running.push(this.#produce(), this.#audit(queue));
  }

  async drain(): Promise<void> {
    await Promise.all(this.#running);
    await drainGroup(this.#lane, this.#client, TOPIC, TOPIC, TIMEOUT_MS);
    await this.#consumer.close();
    this.#recorder.flush();
    await readWholeTopic(this.#lane, this.#client, TOPIC, { timeoutMs: TIMEOUT_MS });
  }

  async #produce(): Promise<void> {
    const lane = this.#stage.lane(SEND_LANE);
    const producer = this.#client.producer();
    const pace = new Pace(SENDS_PER_S);
    const plan = {
      topic: TOPIC,
      mode: 'single',
      stream: `account.w${this.#stage.id}/-`,
      key: '',
      count: 1,
      sizeBytes: BODY_BYTES,
    } as const;
    for (let first = 0; !this.#stage.stop.aborted; first++) {
      await pace.next();
      await send(lane, producer, { ...plan, first });
    }
  }

  async #audit(queue: MessageQueue): Promise<void> {
    const puller = this.#client.pullConsumer();
    const pace = new Pace(AUDITS_PER_S);
    while (!this.#stage.stop.aborted) {
      await pace.next();
      await this.#lane.ask('account', { group: FORGOTTEN }, async (): Promise<Omit<Account, 'group'>> => {
        const deletedBefore = (await puller.range(queue)).minOffset;
        const drops = await reportedDrops(this.#client);
        return { deletedBefore, drops, deletedAfter: (await puller.range(queue)).minOffset };
      });
    }
  }
}
