import { lookup } from 'node:dns/promises';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LedgerClient } from '../../../src/index.ts';
import {
  type Access,
  programOf,
  type RemotingDriver,
  remotingAddress,
  startDriver,
} from '../../external/rocketmq-remoting/commands.ts';
import type { SentRun } from '../history.ts';
import { decodeMessage, encodeMessage } from '../message-body.ts';
import { Pace } from './lane.ts';
import { drainGroup } from './reading.ts';
import { ensureTopic, type Stage, type Workload } from './workload.ts';

/** Also the name of the consumer group. */
const TOPIC = 'chaos-remoting';
const QUEUES = 4;
const SENDERS = 4;
const RECEIVE_LANE = 100;
const DRAIN_LANE = 200;
const DEFAULT_RATE = 100;
const BODY_BYTES = 256;
/** After a failed send. Without a connection, sends fail at once. */
const PAUSE_MS = 500;
const RECORD_MS = 200;
/** The client asks for routes and sends heartbeats only every 30 s, and shares out the queues every 20 s. */
const DRAIN_TIMEOUT_MS = 180_000;
const MAX_ERROR_CHARACTERS = 120;

/**
 * RocketMQ's classic client for Go, in a process of its own: every message that was acknowledged to it comes to a push
 * consumer.
 */
export class RemotingWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #driver: RemotingDriver = startDriver(programOf('go'));
  /** The names are part of the clients' ids, which must differ within a group. */
  readonly #producer: string;
  readonly #consumer: string;
  #sending: readonly Promise<void>[] = [];
  #recording: Promise<void> = Promise.resolve();
  #hasEnded = false;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
    this.#producer = `producer-${stage.id}`;
    this.#consumer = `consumer-${stage.id}`;
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, TOPIC, { queues: QUEUES });
    const access = await accessTo(this.#stage.endpoints);
    const subscription = { kind: 'push', group: TOPIC, topic: TOPIC, filter: '*', maxRetries: 16 } as const;
    await this.#driver.ask({ do: 'produce', client: this.#producer, ...access });
    await this.#driver.ask({ do: 'consume', client: this.#consumer, ...access, ...subscription });
    this.#recording = this.#record();
    this.#sending = Array.from({ length: SENDERS }, (_, at) => this.#send(at));
  }

  async drain(): Promise<void> {
    await Promise.all(this.#sending);
    await drainGroup(this.#stage.lane(DRAIN_LANE), this.#client, TOPIC, TOPIC, DRAIN_TIMEOUT_MS);
    // If this worker's drain has timed out and the other one's has not, its consumer must not commit what the history
    // lacks.
    await this.#driver.end();
    this.#hasEnded = true;
    await this.#recording;
  }

  /** After any error the message may be stored: the client tries three times, and tells only the last error. */
  async #send(at: number): Promise<void> {
    const { id, rate, stop } = this.#stage;
    const lane = this.#stage.lane(at);
    const pace = new Pace((Number.isFinite(rate) ? rate : DEFAULT_RATE) / SENDERS);
    const stream = `remoting.w${id}.${at}/-`;
    const said = { topic: TOPIC, mode: 'single' };
    for (let n = 0; !stop.aborted; n++) {
      const sent: SentRun = [stream, n, 1];
      const messages = [{ topic: TOPIC, body: encodeMessage(stream, n, BODY_BYTES).toString('base64') }];
      const { type } = await lane.run('send', { ...said, runs: [sent] }, async () => {
        const [result] = await this.#driver.ask({ do: 'send', client: this.#producer, how: 'sync', messages });
        if (result?.error === undefined) return { type: 'ok', value: { ...said, runs: [[...sent, '', null]] } };
        return {
          type: 'info',
          value: { ...said, runs: [], unknown: [sent] },
          error: result.error.slice(0, MAX_ERROR_CHARACTERS),
        };
      });
      await (type === 'ok' ? pace.next() : sleep(PAUSE_MS));
    }
  }

  /** Copies what the consumer has printed into the history. It prints a message before it commits it. */
  async #record(): Promise<void> {
    const lane = this.#stage.lane(RECEIVE_LANE);
    const said = { group: TOPIC, topic: TOPIC, member: `w${this.#stage.id}` };
    const received = this.#driver.received(this.#consumer);
    for (let recorded = 0; !this.#hasEnded || recorded < received.length; await sleep(RECORD_MS)) {
      const messages = received.slice(recorded).map(({ body }) => decodeMessage(Buffer.from(body, 'base64')));
      recorded += messages.length;
      await lane.run('receive', said, async () => ({
        type: 'ok',
        value: { ...said, runs: messages.map(({ stream, n }) => [stream, n, 1]) },
      }));
    }
  }
}

/** Logs in as the native clients of this process do. */
async function accessTo(endpoints: readonly string[]): Promise<Access> {
  // The client takes no names for its name servers.
  const resolved = endpoints.map(async (endpoint) => {
    const { hostname } = new URL(endpoint);
    return remotingAddress(endpoint).replace(hostname, (await lookup(hostname, 4)).address);
  });
  const { LEDGERMQ_USER: user, LEDGERMQ_PASSWORD_FILE: passwordFile } = process.env;
  return {
    nameServer: (await Promise.all(resolved)).join(';'),
    tls: endpoints.every((endpoint) => endpoint.startsWith('wss:')),
    ...(user !== undefined &&
      passwordFile !== undefined && { login: { user, password: readFileSync(passwordFile, 'utf8').trim() } }),
  };
}
