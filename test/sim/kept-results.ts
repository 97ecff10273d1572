/** Three replicas keep results for weeks. A result is either right, or its loss is counted. */
import { createHash } from 'node:crypto';
import type { AddedJob, JobOutcome } from '../../src/client/results/types.ts';
import { RESULTS_TOPIC } from '../../src/protocol/names.ts';
import { Op } from '../../src/protocol/operations.ts';
import { Replica } from '../../src/replica/replica.ts';
import { patch } from './canaries/canary.ts';
import { Violation } from './checkers/violation.ts';
import { SEGMENT_BYTES } from './full-disks/replica.ts';
import { SmallDisks } from './full-disks/small-disks.ts';
import { WireClient } from './wire-client.ts';
import { ensureFiller, insist, sleep } from './workloads/workload.ts';

const DAY_MS = 24 * 3_600_000;
const LIMIT_MS = 300_000;
const PARTS = { topic: 'parts', group: 'parts' };

/** These do not compress, so they fill disks. */
const bytesOf = (n: number, outputLength: number): Buffer =>
  createHash('shake128', { outputLength }).update(`${n}`).digest();
const resultOf = (n: number): string => bytesOf(n, n % 4 === 0 ? 4_500 : 75).toString('base64');

function check(holds: boolean, detail: string): void {
  if (!holds) throw new Violation('kept results', detail);
}

class Weeks extends SmallDisks {
  readonly parts: AddedJob[] = [];

  static async begin(seed: number, segments: number, quotaBytes?: number): Promise<Weeks> {
    const weeks = new Weeks(seed, [segments, segments, segments]);
    await weeks.act('setting up', LIMIT_MS, async (client, io) => {
      await ensureFiller(io, client, 'noise');
      for (const topic of ['parts', 'last']) await insist(io, () => client.admin().createTopic(topic, { queues: 1 }));
      if (quotaBytes !== undefined)
        await client.admin().setRetention(RESULTS_TOPIC, { retentionMs: 75 * DAY_MS, maxBytes: quotaBytes });
    });
    return weeks;
  }

  get lost(): number {
    return this.state.keptResults.lost?.total ?? 0;
  }

  finishParts(count: number): Promise<void> {
    return this.act('finishing parts', LIMIT_MS, async (client, io) => {
      const queue = client.jobs('parts', { keepResult: true });
      const jobs = Array.from({ length: count }, (_, at) => ({ body: `${this.parts.length + at}` }));
      this.parts.push(...(await queue.addMany(jobs)));
      const worker = await queue.work((job) => resultOf(Number(job.text())), { onError: () => {} });
      while ((await insist(io, () => client.admin().lag('parts'))) > 0) await sleep(io, 100);
      await worker.close();
    });
  }

  /** Finishes one more part. Its entry also has a second result of the first part, with an expired receipt. */
  finishBesideRefused(): Promise<void> {
    return this.act('a refused result', LIMIT_MS, async (client, io) => {
      const json = JSON.stringify(resultOf(this.parts.length));
      const added = await client.jobs('parts').add('by hand', { keepResult: true });
      const wire = new WireClient(io, this.leaderEndpoint);
      const pop = {
        queueId: 0,
        maxMessages: 1,
        maxBytes: 1 << 20,
        waitMs: 1_000,
        maxAttempts: 9,
        invisibleMs: 60_000,
        tagHashes: [],
      };
      const { body } = await insist(io, () =>
        wire.request(Op.pop, { ...PARTS, ...pop, from: 'first', ordered: false }),
      );
      const note = { queueId: 0, checkpoint: body.checkpoint, offset: body.baseOffset, id: added.msgId, json };
      const late = { ...note, offset: 0, id: (this.parts[0] as AddedJob).msgId };
      const { expired } = (await wire.request(Op.popNotes, { ...PARTS, kind: 'result', notes: [note, late] })).body;
      check(expired.join() === '1', `the refused notes are ${expired}`);
      this.parts.push(added);
    });
  }

  sendNoise(segments: number): Promise<void> {
    return this.act('sending', LIMIT_MS, async (client, io) => {
      const producer = client.producer({ compressType: 'none' });
      for (let sent = 0; sent < 8 * segments; sent++)
        await insist(io, () => producer.send({ topic: 'noise', body: bytesOf(sent, SEGMENT_BYTES / 8) }));
    });
  }

  /** Retention deletes all that the log has now. */
  async pass(days: number): Promise<void> {
    const { endPosition } = this.state;
    await this.sendNoise(2);
    await this.skip(days * DAY_MS);
    await this.until('the log is trimmed', LIMIT_MS, () => this.state.startPosition() >= endPosition);
  }

  /**
   * Kills leaders that propose a batch of results: the first before it is replicated, the others perhaps later.
   * @returns how many
   */
  async electWhilePacking(work: () => Promise<void>, times: number): Promise<number> {
    const doomed = new Set<Replica>();
    const proposes = (leader: Replica, topicId: number): void => {
      if (doomed.size === times || doomed.has(leader) || !this.state.topics.isHidden(topicId)) return;
      this.soon(1_000 * doomed.size, () => this.restartLeader());
      doomed.add(leader);
    };
    const unpatch = patch(
      Replica.prototype,
      'propose',
      (original) =>
        function (this: Replica, ...args: Parameters<Replica['propose']>) {
          proposes(this, args[1]);
          return original.apply(this, args);
        },
    );
    try {
      await work();
      await this.until('all is packed', LIMIT_MS, () => this.state.keptResults.unpreserved.length === 0);
    } finally {
      unpatch();
    }
    return doomed.size;
  }

  /** @returns the outcomes without a result */
  async missing(): Promise<JobOutcome[]> {
    const missing: JobOutcome[] = [];
    await this.act('reading', LIMIT_MS, async (client, io) => {
      for (const [n, { msgId }] of this.parts.entries()) {
        const outcome = await insist(io, () => client.jobs('parts').outcome(msgId));
        if (outcome.state !== 'finished') missing.push(outcome);
        else check(outcome.result === resultOf(n), `part ${n} has another result`);
      }
    });
    return missing;
  }

  /** Runs a job after all parts. */
  async lastStep(): Promise<JobOutcome> {
    let outcome: JobOutcome | undefined;
    await this.act('the last step', LIMIT_MS, async (client) => {
      const last = client.jobs('last', { keepResult: true });
      await last.work(async (job) => (await job.earlier()).length, { onError: () => {} });
      outcome = await last.outcome(await last.add('last', { after: this.parts }));
    });
    return outcome as JobOutcome;
  }

  async checkLosses(): Promise<void> {
    const missing = await this.missing();
    check(
      missing.length > 0 && missing.length === this.lost,
      `${missing.length} results are gone, and ${this.lost} were reported`,
    );
    const last = await this.lastStep();
    check(last.state === 'deadLetter', `the last step is ${last.state}`);
    for (const { reason = '' } of [...missing, last])
      check(
        /quota of [\d,]+ bytes.*retention set %RESULTS%.*add disk space$/.test(reason),
        `the reason names no remedy: ${reason}`,
      );
  }
}

/** Leaders die while they pack. All results last for ten weeks, and are gone after their time. */
export async function tenWeeks(seed: number): Promise<void> {
  const weeks = await Weeks.begin(seed, 400);
  await weeks.finishParts(5);
  await weeks.finishBesideRefused();
  const kills = await weeks.electWhilePacking(async () => {
    await weeks.finishParts(300);
    await weeks.sendNoise(2);
  }, 3);

  for (const days of [4, 36, 30]) {
    await weeks.pass(days);
    weeks.restartLeader();
    const { length } = await weeks.missing();
    check(length === 0, `${length} results are gone`);
  }
  check(kills > 0, 'no leader died while it packed');
  check((await weeks.lastStep()).state === 'finished', 'the last step has not finished');

  await weeks.pass(10);
  check(
    (await weeks.missing()).length === weeks.parts.length && weeks.lost === 0,
    'the results have not ended with their time',
  );
}

export async function smallQuota(seed: number): Promise<void> {
  const weeks = await Weeks.begin(seed, 400, SEGMENT_BYTES / 2);
  for (let round = 0; round < 3; round++) {
    await weeks.finishParts(40 + (seed % 20));
    await weeks.pass(4);
    weeks.restartLeader();
  }
  await weeks.pass(4);
  await weeks.checkLosses();
  check(weeks.lost < weeks.parts.length / 4, 'small results, or the newest large ones, were displaced');
}

/** The quota is larger than the disks, which then shrink until the results alone fill them. Sends must go on. */
export async function fullDisks(seed: number): Promise<void> {
  const weeks = await Weeks.begin(seed, 60, 100 * SEGMENT_BYTES);
  await weeks.finishParts(2_000);
  await weeks.sendNoise(2);
  await weeks.until('all is packed', LIMIT_MS, () => weeks.state.keptResults.unpreserved.length === 0);
  for (let rounds = 0; weeks.lost === 0; rounds++) {
    check(rounds < 30, 'the results were never given up');
    weeks.leaveFree(1.5);
    await weeks.sendNoise(1);
  }
  weeks.leaveFree(60);
  for (let trims = 0; trims < 2; trims++) await weeks.pass(4);
  await weeks.checkLosses();
}
