import { History } from '../../../src/archive/history.ts';
import { LOG_BEGIN, readLog } from '../../../src/archive/read-log.ts';
import { isWithin, planRestore } from '../../../src/archive/restore/plan.ts';
import { type Survey, surveyOf } from '../../../src/archive/restore-points.ts';
import { verifyHistory } from '../../../src/archive/verify.ts';
import { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import type { Io } from '../../../src/io/io.ts';
import { forEachEntry, newEntryView } from '../../../src/log/group-codec.ts';
import { BLOCK_BYTES } from '../../../src/log/layout.ts';
import type { AppliedEntry } from '../../../src/replica/types.ts';
import { MemoryIds, MemoryQueues } from '../../tools/support/fake-stores.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import type { Prng } from '../prng.ts';
import { SimStore } from '../store.ts';
import { makeReuse } from './reuse.ts';
import { sleep, type Workload } from './workload.ts';

const KIB = 1024;
const RETENTION_MS = 2_000;

/** Checks the archive as it is at single instants, so also in the middle of uploads and pruning. */
class Auditor {
  readonly #store: SimStore;
  readonly #prng: Prng;
  /** By broker group: log times that could be restored once. */
  readonly #promised = new Map<string, number[]>();
  /** By broker group: the last entry that can be restored, and the one that must be when the faults are over. */
  readonly #restorable = new Map<string, number>();
  #owed: Map<string, number> | null = null;

  constructor(store: SimStore, prng: Prng) {
    this.#store = store;
    this.#prng = prng;
  }

  async run(io: Io, stage: Stage): Promise<void> {
    const store = this.#store;
    for (;;) {
      store.isDown = stage.open && this.#prng.chance(store.isDown ? 0.5 : 0.15);
      store.faultRate = stage.open ? this.#prng.pick([0, 0, 0.05, 0.2]) : 0;
      if (!stage.open)
        this.#owed ??= new Map(
          stage.groups.map(({ brokerName }) => [brokerName, stage.referee.of(brokerName).committedIndex]),
        );
      await sleep(io, this.#prng.between(300, 1_500));
      const histories = await History.find(store.frozen());
      for (const [brokerName, [history, other]] of Map.groupBy(histories, ({ place }) => place.brokerName)) {
        if (other !== undefined)
          throw new Violation('archive differs', `the log of ${brokerName} has diverged from its archive`);
        await this.#audit(history as History, stage);
      }
    }
  }

  unfinished(): string | null {
    const behind = [...(this.#owed ?? [['any group', Number.POSITIVE_INFINITY] as const])].find(
      ([name, index]) => (this.#restorable.get(name) ?? 0) < index,
    );
    return behind === undefined ? null : `entry ${behind[1]} of ${behind[0]} is not archived`;
  }

  async #audit(history: History, stage: Stage): Promise<void> {
    const { brokerName } = history.place;
    const survey = await surveyOf(history);
    this.#checkPromises(brokerName, survey, stage);
    if (survey.newest === null) return;
    this.#restorable.set(brokerName, survey.newest.chunk.lastIndex);
    // Chunks are missing after a gap, and while they are in flight.
    const [problem] = (await verifyHistory(history, () => undefined)).problems.filter(
      (text) => !text.includes('are missing'),
    );
    if (problem !== undefined) throw new Violation('archive differs', problem);
    const { fromMs, untilMs } = this.#prng.pick(survey.ranges);
    await replay(history, this.#prng.between(fromMs, untilMs), stage);
  }

  /** A time that could be restored stays so for the archive's retention. */
  #checkPromises(brokerName: string, { ranges, newest }: Survey, stage: Stage): void {
    const nowMs = stage.groups.find((group) => group.brokerName === brokerName)?.leaderTime()?.logTimeMs;
    // A leader with a wrong clock may have pruned by a time that no entry has.
    if (nowMs === undefined || stage.faults.has('clockJump') || stage.faults.has('clockDrift')) return;
    const promised = (this.#promised.get(brokerName) ?? []).filter((timeMs) => timeMs >= nowMs - RETENTION_MS);
    const lost = promised.find((timeMs) => !isWithin(ranges, timeMs));
    if (lost !== undefined)
      throw new Violation('not restorable', `${brokerName} could be restored to ${lost}, but not any more at ${nowMs}`);
    this.#promised.set(brokerName, newest === null ? promised : [...promised, newest.chunk.logTimeMs]);
  }
}

/**
 * Applies what a restore to this time would write. Each state must be that of the replicas, and the last must need no
 * earlier log.
 */
async function replay(history: History, timeMs: number, stage: Stage): Promise<void> {
  const { brokerName } = history.place;
  const { segmentBytes } = history.info;
  const { plan } = await planRestore(history, timeMs);
  const state = new BrokerStateMachine({ brokerName, queues: new MemoryQueues(), ids: new MemoryIds() });
  const head = plan.start === 0 ? null : await history.snapshot(plan.start);
  if (head !== null) state.restore(head.state);
  for await (const groups of readLog(history, head?.meta ?? LOG_BEGIN, plan.lastIndex)) {
    for (const { header, bytes } of groups.filter((group) => group.header.logTimeMs <= timeMs)) {
      if (header.position % segmentBytes === BLOCK_BYTES) state.onSegmentStart(header.position - BLOCK_BYTES);
      forEachEntry(bytes, newEntryView(), (entry) => state.apply(entry as AppliedEntry));
      stage.referee.of(brokerName).committed.digest(0, header.lastIndex, state.digest());
    }
  }
  if (state.startPosition() < plan.start)
    throw new Violation(
      'not restorable',
      `at ${timeMs}, ${brokerName} needs its log from ${state.startPosition()}, not from ${plan.start}`,
    );
}

/**
 * A log that grows fast and is trimmed by size is archived in a store that fails, hangs and is down. So there are gaps,
 * and much to prune.
 */
export function makeArchive(prng: Prng): Workload {
  const store = new SimStore(prng.fork());
  const auditor = new Auditor(store, prng);
  const reuse = makeReuse();
  const retentionBytes = prng.pick([1_024, 4_096]) * KIB;
  return {
    ...reuse,
    actors: [...reuse.actors, (io, stage) => auditor.run(io, stage)],
    config: {
      ...reuse.config,
      retentionBytes,
      archiveIntervalMs: 200,
      archiveRetentionHours: RETENTION_MS / 3_600_000,
    },
    serverOptions: (io) => ({ archiveStore: store.of(io), archiveChunkBytes: 96 * KIB }),
    unfinished: () => auditor.unfinished(),
  };
}
