import { createHash } from 'node:crypto';
import { closeSync, existsSync, mkdtempSync, openSync, readdirSync, readFileSync, readSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { LocalCluster, type LocalClusterOptions } from '../../../src/cli/local/local-cluster.ts';
import { httpGet } from '../../../src/cli/local/local-ports.ts';
import { type ClientOptions, LedgerClient, type MessageQueue, type ReceivedMessage } from '../../../src/index.ts';
import { RING_BYTES, RING_NAME, readRing } from '../../../src/log/recovery/ring.ts';
import { COMPRESSED, segmentFilesIn, segmentName } from '../../../src/log/segments/segment.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { expandedSegment } from '../../tools/support/compressed-segment.ts';

export const MIB = 1024 * 1024;
const POLL_MS = 10;

/** Polls until `condition` holds. @throws Error naming `what` after `timeoutMs` */
export async function until(
  what: string,
  condition: () => boolean | Promise<boolean>,
  timeoutMs = 20_000,
): Promise<void> {
  const deadlineMs = performance.now() + timeoutMs;
  while (!(await condition())) {
    if (performance.now() > deadlineMs) throw new Error(`not within ${timeoutMs} ms: ${what}`);
    await sleep(POLL_MS);
  }
}

/** A cluster of replica processes with data in a temporary directory, and the clients connected to it. */
export class TestCluster {
  readonly local: LocalCluster;
  readonly #dir: string;
  readonly #clients = new Set<LedgerClient>();

  private constructor(local: LocalCluster, dir: string) {
    this.local = local;
    this.#dir = dir;
  }

  /** @param size default: one broker group of three replicas */
  static async start(
    settings: LocalClusterOptions['settings'] = {},
    size: Pick<LocalClusterOptions, 'groups' | 'replicas'> = {},
  ): Promise<TestCluster> {
    const dir = mkdtempSync(join(tmpdir(), 'ledgermq-e2e-'));
    return new TestCluster(await LocalCluster.start({ dir, basePort: 0, settings, ...size }), dir);
  }

  client(options: Partial<ClientOptions> = {}): LedgerClient {
    const client = new LedgerClient({ endpoints: this.local.endpoints, ...options });
    this.#clients.add(client);
    return client;
  }

  async createTopic(topic: string, queues = 1): Promise<MessageQueue[]> {
    await using client = new LedgerClient({ endpoints: this.local.endpoints });
    await client.admin().createTopic(topic, { queues });
    return Array.from({ length: queues }, (_, queueId) => ({ topic, brokerName: 'a', queueId }));
  }

  cli(...args: string[]): Promise<Ran> {
    return cli([...args, '--endpoint', this.local.endpoints.join(',')]);
  }

  /** Runs a `ledgermq` command with `--json`. @returns its parsed output. @throws Error unless the exit code is 0 */
  async json(...args: string[]): Promise<Record<string, unknown>> {
    const ran = await this.cli(...args, '--json');
    if (ran.exit !== 0) throw new Error(`ledgermq ${args.join(' ')}: exit ${ran.exit}: ${ran.stderr}${ran.stdout}`);
    return JSON.parse(ran.stdout) as Record<string, unknown>;
  }

  async status(replicaId: number): Promise<Record<string, number>> {
    const replica = this.local.replica(replicaId);
    const found = await replica.status(20_000);
    if (found === null) {
      const state = replica.running ? 'it runs' : `it ended with ${JSON.stringify(replica.lastExit)}`;
      // In one line: the summary of CI shows only the first lines of an error.
      throw new Error(
        `replica ${replicaId} does not answer; ${state}. Its log ends with ${JSON.stringify(replica.logTail())}`,
      );
    }
    return found as Record<string, number>;
  }

  /** Transfers the leadership to this replica, and waits until it is ready as leader. */
  async lead(replicaId: number): Promise<void> {
    await until(
      `replica ${replicaId} leads`,
      async () => {
        if ((await this.local.leader()) === replicaId) return (await this.local.replica(replicaId).isReady()) === true;
        await this.cli('raft', 'transfer', '--group', 'a', '--to', String(replicaId));
        return false;
      },
      30_000,
    );
  }

  /**
   * Freezes all other replicas during `work`, so that no broker group has a majority.
   * @param running replica ids by broker group
   */
  async whileAlone(running: ReadonlyMap<string, number>, work: () => Promise<unknown>): Promise<void> {
    const others = this.local.replicas.filter(({ brokerName, replicaId }) => running.get(brokerName) !== replicaId);
    const pids = others.flatMap(({ pid }) => pid ?? []);
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    try {
      await work();
    } finally {
      for (const pid of pids) process.kill(pid, 'SIGCONT');
    }
  }

  /** @returns the value of a metric that has a single series; null when the replica does not export it */
  async metric(replicaId: number, name: string, brokerName = 'a'): Promise<number | null> {
    const page = await httpGet(`${this.local.replica(replicaId, brokerName).adminUrl}/metrics`, 5_000);
    const line = page?.text.split('\n').find((text) => text.startsWith(`${name}{`) || text.startsWith(`${name} `));
    return line === undefined ? null : Number(line.slice(line.lastIndexOf(' ') + 1));
  }

  /** Names of the CommitLog's segments, without the ending of compressed ones. */
  segments(replicaId: number): string[] {
    return [...segmentFilesIn(readdirSync(this.#commitLog(replicaId)).sort()).keys()].map(segmentName);
  }

  /** Reads bytes of the CommitLog from this replica's disk. */
  logBytes(replicaId: number, position: number, length: number): Buffer {
    const name = this.segments(replicaId).findLast((segment) => Number(segment) <= position) as string;
    const path = join(this.#commitLog(replicaId), name);
    let file: number;
    try {
      file = openSync(path, 'r');
    } catch {
      return expandedSegment(readFileSync(path + COMPRESSED)).subarray(
        position - Number(name),
        position - Number(name) + length,
      );
    }
    try {
      const bytes = Buffer.alloc(length);
      const found = readSync(file, bytes, 0, length, position - Number(name));
      return bytes.subarray(0, found);
    } finally {
      closeSync(file);
    }
  }

  /** SHA-256 of the CommitLog from `from` to `to` on this replica's disk. */
  logHash(replicaId: number, from: number, to: number): string {
    const hash = createHash('sha256');
    const names = this.segments(replicaId);
    names.forEach((name, at) => {
      const start = Math.max(from, Number(name));
      const end = Math.min(to, at + 1 < names.length ? Number(names[at + 1]) : to);
      for (let position = start; position < end; position += MIB) {
        hash.update(this.logBytes(replicaId, position, Math.min(MIB, end - position)));
      }
    });
    return hash.digest('hex');
  }

  /** Waits until all replicas have written and applied the log up to the same end. @returns that position */
  async settled(): Promise<number> {
    let end = 0;
    await until('all replicas at the same end', async () => {
      const all = await Promise.all([1, 2, 3].map((replicaId) => this.status(replicaId)));
      end = all[0]?.['endPosition'] as number;
      return all.every(
        ({ endPosition, lastIndex, appliedIndex, durableIndex }) =>
          endPosition === end && appliedIndex === lastIndex && durableIndex === lastIndex,
      );
    });
    await until('the segments have what the rings have', () =>
      [1, 2, 3].every((replicaId) => this.#hasAllCopies(replicaId)),
    );
    return end;
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#clients].map((client) => client.close()));
    await this.local.stop();
    rmSync(this.#dir, { recursive: true, force: true, maxRetries: 5 });
  }

  #hasAllCopies(replicaId: number): boolean {
    const path = join(this.local.replica(replicaId).dataDir, 'raft', RING_NAME);
    const copy = existsSync(path) ? readRing(Buffer.concat([readFileSync(path)], RING_BYTES)).copies.at(-1) : undefined;
    return copy === undefined || this.logBytes(replicaId, copy.position, copy.bytes.length).equals(copy.bytes);
  }

  #commitLog(replicaId: number): string {
    return join(this.local.replica(replicaId).dataDir, 'commitlog');
  }
}

/** Pulls all retained messages of a queue, in offset order. */
export async function drain(client: LedgerClient, queue: MessageQueue, from?: number): Promise<ReceivedMessage[]> {
  const puller = client.pullConsumer();
  const range = await puller.range(queue);
  const messages: ReceivedMessage[] = [];
  for (let offset = from ?? range.minOffset; offset < range.maxOffset;) {
    const pulled = await puller.pull(queue, offset);
    messages.push(...pulled.messages);
    offset = pulled.nextOffset;
  }
  return messages;
}

export const numbered = (count: number, from = 0): string[] => Array.from({ length: count }, (_, i) => `m${from + i}`);
export const texts = (messages: readonly ReceivedMessage[]): string[] => messages.map((message) => message.text());
export const dense = (count: number, from = 0): number[] => Array.from({ length: count }, (_, i) => from + i);
