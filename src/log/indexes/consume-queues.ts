import { assert } from '../../base/assert.ts';
import type { Disk } from '../../io/disk.ts';
import type { Scheduler } from '../../io/scheduler.ts';
import { type QueueOwner, StoredConsumeQueue } from './consume-queue.ts';
import { DamagedQueueError, QueueFiles } from './consume-queue-files.ts';
import type { ConsumeQueue } from './consume-queue-types.ts';
import { FileWork } from './file-work.ts';
import { OpenFiles } from './open-files.ts';
import { UnitWindows } from './unit-windows.ts';

export interface ConsumeQueuesOptions {
  readonly disk: Disk;
  /** DIR/consumequeue. */
  readonly directory: string;
  /** Called for each read that finds a damaged unit file. The queue must be rebuilt by a restart. */
  readonly onDamage: (topic: string, queueId: number, cause: Error) => void;
  /** Units per file. Whole files are removed when the log's start passes them. */
  readonly unitsPerFile?: number;
  /** Number of flushed units of one queue that stay in memory. Older ones are read from the files. */
  readonly hotUnits?: number;
  /** Maximum number of idle file handles. */
  readonly maxOpenFiles?: number;
  /**
   * Lets a flush or a removal pause between queues that need no disk. Without it, they pass over them in one turn of
   * the event loop.
   */
  readonly scheduler?: Scheduler;
}

/** 2.6 MB. */
const UNITS_PER_FILE = 65_536;
/** At most 20 KB per queue. */
const HOT_UNITS = 512;
const MAX_OPEN_FILES = 256;
/** Number of queues that are written at the same time. More would make the log's writes wait for a thread. */
const PARALLEL = 8;
/** Number of queues that are loaded at the same time. With many, threads and event loop rarely wake each other. */
const PARALLEL_LOADS = 64;

/** The owner of one topic's queues. */
interface StoredTopic extends QueueOwner {
  /** By queue id. */
  readonly queues: Map<number, StoredConsumeQueue>;
  isRemoved: boolean;
}

/**
 * All ConsumeQueues of a replica. They are derived from the CommitLog: units are added when entries are applied,
 * flushed after the log is durable, and rebuilt by replaying the log.
 *
 * Start: unread() → restore a state snapshot → truncateFrom(its position) → queue().restore() for each queue of the
 * state → dropUnclaimed() → replay from the snapshot's position. If a restore() returns false, do the same with an
 * older snapshot. The one at the log's start always works (pass minOffset = nextOffset there, because nothing before it
 * is retained).
 * Before a snapshot at position P is saved, call flush(P) and then sync(). Otherwise a crash could leave a snapshot
 * without its units.
 */
export class ConsumeQueues {
  readonly #options: ConsumeQueuesOptions;
  readonly #unitsPerFile: number;
  readonly #files: OpenFiles;
  readonly #owner: Omit<QueueOwner, 'isRemoved'>;
  readonly #topics = new Map<string, StoredTopic>();
  #isUnread = true;
  /** Queues that were found on disk and not requested by queue() yet. */
  readonly #unclaimed = new Set<StoredConsumeQueue>();
  readonly #dirty = new Set<StoredConsumeQueue>();
  readonly #unsynced = new Set<StoredConsumeQueue>();
  /** Runs all changes of files one after the other. */
  readonly #work = new FileWork();

  private constructor(options: ConsumeQueuesOptions) {
    this.#options = options;
    this.#unitsPerFile = options.unitsPerFile ?? UNITS_PER_FILE;
    this.#files = new OpenFiles(options.disk, options.maxOpenFiles ?? MAX_OPEN_FILES);

    this.#owner = {
      hotUnits: options.hotUnits ?? HOT_UNITS,
      windows: new UnitWindows(),
      markDirty: (queue) => this.#dirty.add(queue),
      clear: (queue) => this.#clear(queue),
      onDamage: (queue, cause) => {
        options.onDamage(queue.topic, queue.queueId, cause);
        this.#inBackground(() => queue.files.markDamaged());
      },
    };
  }

  /**
   * Opens the queues without reading their files. The first truncateFrom() reads them: only then is it known how much
   * of each is needed. Rejects with a DiskError.
   */
  static async unread(options: ConsumeQueuesOptions): Promise<ConsumeQueues> {
    await options.disk.mkdir(options.directory);
    return new ConsumeQueues(options);
  }

  /**
   * Loads the queues on disk. Missing and damaged ones are empty, for which restore() returns false. Rejects with a
   * DiskError.
   */
  static async open(options: ConsumeQueuesOptions): Promise<ConsumeQueues> {
    const queues = await ConsumeQueues.unread(options);
    await queues.truncateFrom(Number.POSITIVE_INFINITY);
    return queues;
  }

  /**
   * Returns the queue, and creates it if needed. Discards one with another topic id, whose topic was deleted and
   * created again.
   */
  queue(topic: string, topicId: number, queueId: number): ConsumeQueue {
    assert(!this.#isUnread, 'truncateFrom() comes before the first use of a queue');

    const known = this.#topics.get(topic)?.queues.get(queueId);
    if (known?.topicId === topicId) {
      this.#unclaimed.delete(known);
      return known;
    }

    if (known !== undefined) this.#remove(known);
    const owner = this.#topicNamed(topic);
    const files = this.#newFiles(topic, topicId, queueId);
    const made = StoredConsumeQueue.empty(owner, topic, queueId, files);
    this.#add(made);
    return made;
  }

  /** Removes a topic's queues when its deletion is applied. The files are removed in the background. */
  removeTopic(name: string): void {
    const { scheduler, directory } = this.#options;
    const topic = this.#topicNamed(name);
    topic.isRemoved = true;
    this.#topics.delete(name);

    this.#inBackground(async () => {
      for (const queue of topic.queues.values()) {
        queue.files.forget();
        this.#unclaimed.delete(queue);
        this.#dirty.delete(queue);
        if (scheduler?.shouldYield(1)) await scheduler.pause('background');
      }

      // A reader may still hold one queue, which must not keep all others in memory.
      topic.queues.clear();
      await this.#removeDirectory(`${directory}/${name}`);
    });
  }

  /**
   * Removes queues found on disk that the restored state does not have. The queues can be used before this resolves,
   * because later flushes wait for it. A failure rejects those, too.
   */
  dropUnclaimed(): Promise<void> {
    for (const [topic, { queues }] of this.#topics) {
      const unclaimed = [...queues.values()].filter((queue) => this.#unclaimed.has(queue));
      if (unclaimed.length === queues.size) {
        this.removeTopic(topic);
      } else {
        for (const queue of unclaimed) this.#remove(queue);
      }
    }

    const topics = new Set(this.#topics.keys());
    return this.#work.runPoisoning(() => this.#removeTopicsExcept(topics));
  }

  /**
   * Drops the units at and after a log position in all queues. Rejects with a DiskError.
   *
   * The first call leaves most changes of files to the background and the next flush(), so that a start does not wait
   * for thousands of them. After a crash in between, the next start restores the same snapshot or an older one, and
   * drops those units again. Before any other snapshot may be used, call truncateFrom() again: later calls change the
   * files before they resolve.
   */
  truncateFrom(position: number): Promise<void> {
    if (this.#isUnread && position === 0) {
      this.#isUnread = false;
      this.#inBackground(() => this.#removeTopicsExcept(new Set()));
      return Promise.resolve();
    }

    return this.#work.run(async () => {
      if (this.#isUnread) {
        await this.#loadAll(position);
      } else {
        const withSurplus = this.#queuesWhere(({ files }) => files.hasSurplus);
        await inParallel(withSurplus, ({ files }) => files.trim());
      }

      const reaching = this.#queuesWhere((queue) => queue.reaches(position));
      await inParallel(reaching, async (queue) => {
        try {
          await queue.truncateFrom(position);
        } catch (error) {
          if (!(error instanceof DamagedQueueError)) throw error;
          this.#clear(queue);
        }
      });
    });
  }

  /** Number of units that are only in memory. The owner flushes after some time, or when this number grows. */
  get unflushedUnits(): number {
    let units = 0;
    for (const queue of this.#dirty) {
      if (!queue.removed) units += queue.unflushedUnits;
    }
    return units;
  }

  /**
   * Writes the units of entries that end at or before `durablePosition`, the durable end of the local log. So the files
   * never refer to an entry that the log could lose in a crash. Writes only to the page cache; sync() makes the units
   * durable.
   * After a failed write, this and all later calls reject with its DiskError. A full disk is an exception: the units
   * stay in memory and the next flush writes them. Their number stays bounded, because the log cannot grow on a full
   * disk either.
   */
  flush(durablePosition: number): Promise<void> {
    const { scheduler } = this.#options;
    const forgetIfClean = (queue: StoredConsumeQueue): void => {
      if (queue.removed || queue.unflushedUnits === 0) this.#dirty.delete(queue);
    };

    const write = async (queue: StoredConsumeQueue): Promise<void> => {
      if (queue.files.hasSurplus) await queue.files.trim();

      const units = queue.removed ? new Uint8Array(0) : queue.takeFlushable(durablePosition);
      if (units.length > 0) {
        this.#unsynced.add(queue);
        await queue.files.write(units);
      }

      forgetIfClean(queue);
    };

    return this.#work.runPoisoning(() =>
      inParallel([...this.#dirty], (queue) => {
        const needsDisk = !queue.removed && (queue.files.hasSurplus || queue.hasFlushable(durablePosition));
        if (needsDisk) return write(queue);

        forgetIfClean(queue);
        return scheduler?.shouldYield(1) ? scheduler.pause('background') : null;
      }),
    );
  }

  /** Brings everything flushed to stable storage. Rejects like flush(). */
  sync(): Promise<void> {
    return this.#work.runPoisoning(async () => {
      await inParallel([...this.#unsynced], (queue) => (queue.removed ? null : queue.files.sync()));
      // Only a flush adds queues, and none runs meanwhile.
      this.#unsynced.clear();
    });
  }

  /**
   * The log's start moved to `position`: removes whole files before it. The owner must set minOffset itself. Rejects
   * with a DiskError.
   */
  trimBefore(position: number): Promise<void> {
    return this.#work.run(() => {
      const trimmable = this.#queuesWhere((queue) => queue.mayTrim(position));
      return inParallel(trimmable, async (queue) => {
        try {
          await queue.trimBefore(position);
        } catch (error) {
          // The damaged queue's old files stay until the next start rebuilds it.
          if (!(error instanceof DamagedQueueError)) throw error;
          this.#owner.onDamage(queue, error);
        }
      });
    });
  }

  /** Waits for running work and closes the files. Unflushed units are lost, and the next start rebuilds them. */
  close(): Promise<void> {
    return this.#work.run(() => this.#files.closeAll());
  }

  async #loadAll(beforePosition: number): Promise<void> {
    const { disk, directory, maxOpenFiles = MAX_OPEN_FILES } = this.#options;
    const lanes = Math.max(PARALLEL, Math.min(PARALLEL_LOADS, maxOpenFiles));

    const names = new Map<string, string[]>();
    const topics = await disk.list(directory);
    const listQueues = async (topic: string): Promise<void> => {
      names.set(topic, await disk.list(`${directory}/${topic}`));
    };
    await inParallel(topics, listQueues, lanes);

    const found = topics.flatMap((topic) => {
      const queueIds = (names.get(topic) ?? []).filter((name) => /^\d{1,5}$/.test(name));
      return queueIds.map((id) => ({ topic, queueId: Number(id) }));
    });
    await inParallel(found, ({ topic, queueId }) => this.#load(topic, queueId, beforePosition), lanes);
    this.#isUnread = false;
  }

  async #load(topic: string, queueId: number, beforePosition: number): Promise<void> {
    const { disk } = this.#options;
    const directory = this.#directoryOf(topic, queueId);

    try {
      const loaded = await QueueFiles.load(disk, this.#files, directory, this.#unitsPerFile, queueId, beforePosition);
      if (loaded !== null) {
        const queue = await StoredConsumeQueue.load(this.#topicNamed(topic), topic, queueId, loaded);
        this.#add(queue);
        this.#unclaimed.add(queue);
        if (queue.files.hasSurplus) this.#dirty.add(queue);
        return;
      }
    } catch (error) {
      if (!(error instanceof DamagedQueueError)) throw error;
    }

    // The queue has no files, or damaged ones.
    await this.#removeDirectory(directory);
  }

  async #removeDirectory(directory: string): Promise<void> {
    await this.#files.closeUnder(directory);
    await this.#options.disk.remove(directory);
  }

  async #removeTopicsExcept(topics: ReadonlySet<string>): Promise<void> {
    const { disk, directory } = this.#options;
    for (const name of await disk.list(directory)) {
      if (!topics.has(name)) await this.#removeDirectory(`${directory}/${name}`);
    }
  }

  /** Adds the topic if it is missing. */
  #topicNamed(name: string): StoredTopic {
    let topic = this.#topics.get(name);
    if (topic === undefined) {
      const { hotUnits, windows, markDirty, clear, onDamage } = this.#owner;
      topic = { hotUnits, windows, markDirty, clear, onDamage, queues: new Map(), isRemoved: false };
      this.#topics.set(name, topic);
    }
    return topic;
  }

  #add(queue: StoredConsumeQueue): void {
    this.#topicNamed(queue.topic).queues.set(queue.queueId, queue);
  }

  /**
   * Selects the queues that need work, before the work begins. Awaiting 100,000 calls that need no disk would be one
   * long turn of the event loop.
   */
  #queuesWhere(isWanted: (queue: StoredConsumeQueue) => boolean): StoredConsumeQueue[] {
    const wanted: StoredConsumeQueue[] = [];
    for (const { queues } of this.#topics.values()) {
      for (const queue of queues.values()) {
        if (isWanted(queue)) wanted.push(queue);
      }
    }
    return wanted;
  }

  #newFiles(topic: string, topicId: number, queueId: number): QueueFiles {
    const directory = this.#directoryOf(topic, queueId);
    return new QueueFiles(this.#options.disk, this.#files, directory, this.#unitsPerFile, topicId, queueId);
  }

  #directoryOf(topic: string, queueId: number): string {
    return `${this.#options.directory}/${topic}/${queueId}`;
  }

  #remove(queue: StoredConsumeQueue): void {
    queue.remove();
    this.#topics.get(queue.topic)?.queues.delete(queue.queueId);
    this.#unclaimed.delete(queue);
    this.#inBackground(() => queue.files.removeAll());
  }

  #clear(queue: StoredConsumeQueue): void {
    const old = queue.files;
    queue.clear(this.#newFiles(queue.topic, queue.topicId, queue.queueId));
    this.#inBackground(() => old.removeAll());
  }

  /**
   * Runs `work` between earlier and later changes, so that a queue that is created again under the same name finds an
   * empty directory.
   */
  #inBackground(work: () => Promise<void>): void {
    // A failure is not lost: the next flush() rejects with the same error.
    this.#work.runPoisoning(work).catch(() => undefined);
  }
}

/**
 * Runs `work` for all items, a few at a time. After a failure no further item is started; the first failure is thrown
 * at the end.
 * @param work returns null for an item that needs no disk, which costs much less than a resolved promise
 */
async function inParallel<T>(
  items: readonly T[],
  work: (item: T) => Promise<void> | null,
  lanes = PARALLEL,
): Promise<void> {
  let next = 0;
  const failures: Error[] = [];
  const lane = async (): Promise<void> => {
    while (next < items.length && failures.length === 0) {
      const item = items[next] as T;
      next++;
      const working = work(item);
      if (working !== null) await working.catch((error: Error) => failures.push(error));
    }
  };

  await Promise.all(Array.from({ length: Math.min(lanes, items.length) }, lane));
  if (failures[0] !== undefined) throw failures[0];
}
