import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import type { BrokerConfig } from '../../../src/config.ts';
import type { Io } from '../../../src/io/io.ts';
import { indexFileSizesFor } from '../../../src/log/indexes/index-files.ts';
import { Replica } from '../../../src/replica/replica.ts';
import { statusOf } from '../../../src/server/monitoring/health.ts';
import { Retired, Server } from '../../../src/server.ts';
import type { ReplicaReport } from '../../../src/standby/report.ts';
import { simulatedOptions } from '../broker-process.ts';
import type { Death, SimProcess } from '../process.ts';
import { RING } from '../ring-rot.ts';
import { KEYS, type SimStore } from '../store.ts';

export const SEGMENT_BYTES = 512 * 1024;
const SMALLEST_REAL_SEGMENT_BYTES = 16 * 1024 * 1024;
const SCALE = SEGMENT_BYTES / SMALLEST_REAL_SEGMENT_BYTES;
const REAL_INDEX_SIZES = indexFileSizesFor(SMALLEST_REAL_SEGMENT_BYTES);
const INDEX_SIZES = { slots: SCALE * REAL_INDEX_SIZES.slots, capacity: SCALE * REAL_INDEX_SIZES.capacity };
const CHUNK_BYTES = SCALE * 11 * 1024 * 1024;

/** A replica whose segments, indexes and chunks are scaled down alike. */
export class SmallReplica {
  readonly process: SimProcess;
  config: BrokerConfig;
  #server: Server | null = null;
  readonly #store: SimStore | null;
  readonly #fail: (error: unknown) => void;

  constructor(process: SimProcess, config: BrokerConfig, store: SimStore | null, fail: (error: unknown) => void) {
    this.process = process;
    this.config = { ...config, segmentBytes: SEGMENT_BYTES, snapshotIntervalBytes: SEGMENT_BYTES };
    this.#store = store;
    this.#fail = fail;
    // The ring cannot shrink with the segments. It would be as large as the reserve, of which it takes at most a 32nd
    // on real disks.
    process.disk.takesNoSpace = (path) => path.startsWith(RING);
  }

  get isLeader(): boolean {
    return this.#server?.replica?.status().role === 'leader';
  }

  get term(): number {
    return this.#server?.replica?.role().term ?? 0;
  }

  /** Calls back whenever this life of the replica ends a segment as a leader. */
  onEnding(callback: () => void): void {
    const replica = this.#server?.replica;
    if (!replica) return;
    replica.endSegment = (): boolean => {
      const isEnded = Replica.prototype.endSegment.call(replica);
      if (isEnded) callback();
      return isEnded;
    };
  }

  /** null for a standby replica. */
  get state(): BrokerStateMachine | null {
    return this.#server?.stateMachine ?? null;
  }

  get report(): ReplicaReport | null {
    return (this.#server && (statusOf(this.#server, this.config, 0) as { standby?: ReplicaReport }).standby) ?? null;
  }

  get freeSegments(): number {
    const { disk } = this.process;
    return (disk.capacityBytes - disk.usedBytes()) / SEGMENT_BYTES;
  }

  start(onState: (state: BrokerStateMachine) => void): void {
    this.process.start((io) => void this.#run(io, onState).catch(this.#fail));
  }

  kill(death: Death = 'kill'): void {
    this.#server = null;
    this.process.kill(death);
  }

  async #run(io: Io, onState: (state: BrokerStateMachine) => void): Promise<never> {
    const archive = this.#store && {
      archiveStore: this.#store.of(io),
      archiveKeys: KEYS,
      archiveChunkBytes: CHUNK_BYTES,
    };
    const onEvent = (name: string): void => {
      if (name === 'recovered' && this.state !== null) onState(this.state);
    };
    for (;;) {
      const options = {
        ...simulatedOptions(io, this.config),
        fillScale: SCALE,
        indexFileSizes: INDEX_SIZES,
        ...archive,
        onEvent,
      };
      const server = new Server(this.config, io, options);
      this.#server = server;
      await server.start();
      const end = await server.ended;
      if (!(end instanceof Retired)) throw end;
      await server.stop();
    }
  }
}
