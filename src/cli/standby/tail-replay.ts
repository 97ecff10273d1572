/**
 * Sends the lost tail of one broker group to the site that serves. Two checks make that safe to repeat. The journal has
 * what earlier runs have dealt with. The brokers are asked for each other id, which finds the last sends of a killed
 * run, those that a producer has repeated, and the occurrences of a schedule that both sites have stored.
 *
 * A job follows the jobs that it waits for. A job that had released its deduplication key is sent without it. The end
 * of an older delay or transaction is left out, because the site that serves does the same by itself.
 */
import { counted } from '../../base/counted.ts';
import { COPY_TIMEOUT_MS, type Copy, CopySender } from '../../client/admin/copy-sender.ts';
import type { ClientCore } from '../../client/client-core.ts';
import type { MessageQueue } from '../../client/messages/message-queue.ts';
import { DEFAULT_DEDUP_WINDOW_MS } from '../../protocol/dedup.ts';
import { type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import { DROPPED } from '../../protocol/operations/send.ts';
import { Op, type SendOp } from '../../protocol/operations.ts';
import { Property } from '../../protocol/properties.ts';
import type { FoundBatch } from '../../reader/stored-batches.ts';
import { Refusal } from '../../standby/operating/survey.ts';
import type { ReplayJournal } from '../../standby/replay/journal.ts';
import { EVERY_GROUP, type TailPart, type TailReader } from '../../standby/replay/tail-reader.ts';
import { importedOf, LineMaker, type MessageLine } from '../messages/message-line.ts';
import { QueueChoice } from '../messages/rounds.ts';
import { DeferredJobs } from './deferred-jobs.ts';

/** Messages that are looked up at once. A broker takes 256 lookups from all clients. */
const ROUND_MESSAGES = 64;
const NOT_DELAYED: readonly ErrorCode[] = ['ALREADY_DELIVERED', 'MESSAGE_NOT_FOUND'];

export type Fate = Exclude<TailPart['kind'], 'batch'> | 'sent' | 'finished' | 'present' | 'duplicate' | 'refused';

export interface TopicReplay {
  readonly counts: Partial<Record<Fate, number>>;
  /**
   * Why the site that serves has refused a message. The later ones of the topic were not tried, which keeps their
   * order.
   */
  refusal?: string;
  /** Some finished jobs had `keepResult`. */
  hasLostResults?: true;
}

export interface TailReplayOptions {
  readonly isDryRun: boolean;
  readonly signal?: AbortSignal;
  onProgress?(text: string): void;
}

/** A message for one consumer group, or for EVERY_GROUP. */
interface Parcel {
  readonly line: MessageLine;
  readonly group: string;
}

interface Outgoing extends Parcel, Copy {
  readonly queue: MessageQueue;
  readonly op: SendOp;
}

const keyOf = ({ line, group }: Parcel): string => `${line.msgId} ${line.topic} ${group}`;

/** The group of workers in which the key of a message follows its job. */
const keyGroupOf = ({ systemProperties: system = {} }: MessageLine): string | undefined =>
  system[Property.dedupUntil] === undefined ? system[Property.dedupJob] : system[Property.dedupGroup];

export class TailReplay {
  readonly #core: ClientCore;
  readonly #reader: TailReader;
  readonly #journal: ReplayJournal;
  readonly #options: TailReplayOptions;
  readonly #sender: CopySender;
  readonly #topics = new Map<string, TopicReplay>();
  readonly #marked = new Set<string>();
  readonly #deferred = new DeferredJobs<Parcel>();
  /** Ids that are deferred, under way or refused. The replays of one command share them. */
  #unsent = new Set<string>();
  #messages = 0;

  constructor(core: ClientCore, reader: TailReader, journal: ReplayJournal, options: TailReplayOptions) {
    this.#core = core;
    this.#reader = reader;
    this.#journal = journal;
    this.#options = options;
    this.#sender = new CopySender(core);
  }

  /**
   * Rejects with a Refusal, a StoreError or a SourceError.
   * @param replays one for each broker group, since a flow may span them
   */
  static async runAll(replays: readonly TailReplay[]): Promise<void> {
    const unsent = new Set<string>();
    for (const replay of replays) {
      replay.#unsent = unsent;
      await replay.#withJournal(() => replay.#deliverTail());
    }

    for (let hasAdvanced = true; hasAdvanced;) {
      hasAdvanced = false;
      for (const replay of replays)
        if (await replay.#deliverDeferred(replay.#deferred.takeReady(unsent))) hasAdvanced = true;
    }

    // Without a refusal, the rest wait for each other through their ordering keys, as they did at the replaced site.
    const isRefused = replays.some(({ topics }) => [...topics.values()].some(({ refusal }) => refusal !== undefined));
    for (const replay of replays) {
      const rest = replay.#deferred.takeAll();
      if (isRefused)
        for (const { line } of rest)
          replay.#of(line.topic).refusal ??= 'some of its jobs wait for jobs that were refused';
      await replay.#deliverDeferred(rest);
    }
  }

  /** The outcome so far, by topic. */
  get topics(): ReadonlyMap<string, TopicReplay> {
    return this.#topics;
  }

  async #withJournal(work: () => Promise<void>): Promise<void> {
    const { isDryRun } = this.#options;
    if (isDryRun) await this.#journal.read();
    else
      await this.#journal.begin(() =>
        this.#progress('waiting for another replay to end; after a killed one, that takes 45 s'),
      );

    try {
      await work();
    } finally {
      if (!isDryRun) await this.#journal.end();
    }
  }

  async #deliverTail(): Promise<void> {
    const round: Parcel[] = [];
    for await (const part of this.#reader.parts()) {
      if (part.kind !== 'batch') this.#count(part.topic, part.kind, part.count);
      for (const parcel of part.kind === 'batch' ? this.#parcelsOf(part.found) : []) {
        this.#unsent.add(parcel.line.msgId);
        if (!this.#deferred.defer(parcel) && round.push(parcel) === ROUND_MESSAGES)
          await this.#deliver(round.splice(0));
      }
      await this.#goOn();
    }
    await this.#deliver(round);
  }

  /** Also delivers those that become ready by that. @returns false if there were none */
  async #deliverDeferred(first: Parcel[]): Promise<boolean> {
    if (first.length === 0) return false;
    await this.#withJournal(async () => {
      for (let ready = first; ready.length > 0; ready = this.#deferred.takeReady(this.#unsent))
        while (ready.length > 0) await this.#deliver(ready.splice(0, ROUND_MESSAGES));
    });
    return true;
  }

  *#parcelsOf(found: FoundBatch): Generator<Parcel> {
    const { topic, queueId } = found.batch.queue;
    const lines = new LineMaker();
    for (const { value: line } of lines.linesOf(found)) {
      const { offset, systemProperties: system = {} } = line;
      const groups = this.#reader.recipientsOf(topic, queueId, offset, system[Property.onlyGroup]);
      if (groups.length === 0) {
        this.#count(topic, 'finished');
        if (system[Property.keepResult] !== undefined) this.#of(topic).hasLostResults = true;
      }
      for (const group of groups) {
        if ([group, EVERY_GROUP].some((each) => this.#journal.has(keyOf({ line, group: each }))))
          this.#count(topic, 'present');
        else yield { line, group };
      }
    }
    if (lines.undecodable > 0) this.#count(topic, 'unreadable', lines.undecodable);
  }

  async #deliver(round: readonly Parcel[]): Promise<void> {
    // One batch can have more messages than a page of the journal, and none of them may need a send.
    await this.#goOn();
    for (const [topic, parcels] of Map.groupBy(round, ({ line }) => line.topic)) {
      const outcome = this.#of(topic);
      const before = this.#messages;
      try {
        if (outcome.refusal === undefined) await this.#deliverTo(topic, parcels);
      } catch (error) {
        if (!(error instanceof LedgerError)) throw error;
        outcome.refusal = error.message;
      }
      if (outcome.refusal !== undefined) this.#count(topic, 'refused', parcels.length - (this.#messages - before));
    }
  }

  async #deliverTo(topic: string, parcels: readonly Parcel[]): Promise<void> {
    const { route, queues } = await this.#core.router.find(topic, COPY_TIMEOUT_MS);
    if (queues.length === 0) throw new LedgerError('QUEUES_CLOSED', `${topic} has no queue that takes messages`);
    const choice = new QueueChoice(queues, route.priorities);
    const all = parcels.map((parcel) => outgoingOf(parcel, choice, this.#reader, this.#core.io.clock.wallMs()));

    const arePresent = await Promise.all(all.map((one) => this.#journal.has(keyOf(one)) || this.#isPresent(one)));
    for (const one of all.filter((_, at) => arePresent[at])) this.#settle(one, 'present');
    const missing = all.filter((_, at) => !arePresent[at]);
    if (this.#options.isDryRun) for (const one of missing) this.#settle(one, 'sent');
    else for (const some of Map.groupBy(missing, ({ queue }) => queue).values()) await this.#send(some);
  }

  async #isPresent({ msgId: id, queue: { topic, brokerName }, group }: Outgoing): Promise<boolean> {
    const { groups } = (await this.#core.askLeader(brokerName, Op.jobState, { id, topic, group: '' }, COPY_TIMEOUT_MS))
      .body;
    return (
      groups !== undefined &&
      (group === EVERY_GROUP || groups.some((each) => each.group === group && each.state !== 'notRetained'))
    );
  }

  /** @param left for one queue, in order */
  async #send(left: Outgoing[]): Promise<void> {
    for (const one of left) await this.#mark(one);
    await Promise.all(left.map((one) => this.#cancelReplaced(one)));
    while (left[0] !== undefined) {
      const { op, queue } = left[0];
      const other = left.findIndex((one) => one.op !== op);
      await this.#goOn();
      for (const { baseOffset } of await this.#sender.send(op, queue, other < 0 ? left : left.slice(0, other)))
        this.#settle(left.shift() as Outgoing, baseOffset <= DROPPED ? 'duplicate' : 'sent');
    }
  }

  /**
   * A delayed job from before the tail may still have the key of a job of the tail. Then it was replaced or removed
   * there, and must not make its successor a duplicate.
   */
  async #cancelReplaced({ op, line, queue: { topic, brokerName } }: Outgoing): Promise<void> {
    const key = line.systemProperties?.[Property.dedupKey];
    const group = keyGroupOf(line);
    if (op === Op.send || key === undefined || group === undefined) return;

    const request = { topic, group, key };
    const { stored } = (await this.#core.askLeader(brokerName, Op.dedupKeyGet, request, COPY_TIMEOUT_MS)).body;
    if (stored === undefined || this.#reader.holdsKey(topic, stored.msgId, key, null)) return;

    const { job } = (await this.#core.askLeader(brokerName, Op.dedupKeyNewest, request, COPY_TIMEOUT_MS)).body;
    if (job?.msgId !== stored.msgId || job.storedMs > this.#reader.sinceMs) return;

    try {
      await this.#core.askLeader(brokerName, Op.delayCancel, { id: job.msgId, topic }, COPY_TIMEOUT_MS);
    } catch (error) {
      const isNotDelayed = error instanceof LedgerError && NOT_DELAYED.includes(error.code);
      if (!isNotDelayed) throw error;
    }
  }

  /** As its producer has done: the queue's first job with `keepResult` or `after` may be in the tail. */
  async #mark({ line: { systemProperties: system }, queue: { topic, brokerName } }: Outgoing): Promise<void> {
    const group = system?.[Property.keepResult] ?? system?.[Property.after]?.split(' ')[0];
    const key = `${brokerName} ${topic} ${group}`;
    if (group === undefined || this.#marked.has(key)) return;
    await this.#core.askLeader(brokerName, Op.jobQueueMark, { topic, group }, COPY_TIMEOUT_MS);
    this.#marked.add(key);
  }

  async #goOn(): Promise<void> {
    this.#progress(`${counted(this.#messages, 'message is', 'messages are')} dealt with`);
    if (!this.#options.isDryRun) await this.#journal.keep();
  }

  #progress(text: string): void {
    if (this.#options.signal?.aborted)
      throw new Refusal('the replay was interrupted; repeat the command to continue', []);
    this.#options.onProgress?.(text);
  }

  #settle(parcel: Parcel, fate: Fate): void {
    if (!this.#options.isDryRun) this.#journal.add(keyOf(parcel));
    this.#unsent.delete(parcel.line.msgId);
    this.#count(parcel.line.topic, fate);
  }

  #count(topic: string, fate: Fate, count = 1): void {
    const { counts } = this.#of(topic);
    counts[fate] = (counts[fate] ?? 0) + count;
    this.#messages += count;
  }

  #of(topic: string): TopicReplay {
    return this.#topics.getOrInsert(topic, { counts: {} });
  }
}

function outgoingOf({ line, group }: Parcel, choice: QueueChoice, reader: TailReader, nowMs: number): Outgoing {
  const { msgId, bornTimeMs } = line;
  const isForAll = group === EVERY_GROUP;
  const message = importedOf(
    isForAll ? line : { ...line, systemProperties: { ...line.systemProperties, [Property.onlyGroup]: group } },
  );
  const op = isForAll ? sendOpOf(line, reader, nowMs) : Op.send;
  return {
    line,
    group,
    msgId,
    op,
    queue: choice.of(message, 0),
    message: { ...message, bornTimeMs },
    deliverAtMs: message.deliverAtMs,
  };
}

/**
 * The application may have added the job again. A key whose window has ended may belong to another message by now. So
 * may one that its job has released, as a dead letter does: taking it again would drop a later job of the tail as a
 * duplicate.
 */
function sendOpOf(
  { topic, msgId, systemProperties: system = {}, bornTimeMs }: MessageLine,
  reader: TailReader,
  nowMs: number,
): SendOp {
  const key = system[Property.dedupKey];
  const group = system[Property.dedupGroup];
  if (key === undefined) return Op.send;
  if (system[Property.dedupUntil] !== undefined)
    return reader.holdsKey(topic, msgId, key, group ?? '') ? Op.sendJobs : Op.send;

  // A delayed job keeps its key beyond its window.
  const workers = system[Property.dedupJob];
  if (workers !== undefined && reader.holdsKey(topic, msgId, key, workers)) return Op.sendDeduplicated;
  if (bornTimeMs + Number(system[Property.dedupWindowMs] ?? DEFAULT_DEDUP_WINDOW_MS) <= nowMs) return Op.send;
  if (group === undefined) return Op.sendDeduplicated;
  return reader.holdsKey(topic, msgId, key, null) ? Op.sendUnique : Op.send;
}
