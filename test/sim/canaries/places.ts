import { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { Segments } from '../../../src/broker/storage/retention/state/segments.ts';
import { SnapshotStore } from '../../../src/log/metadata/snapshot-store.ts';
import { interruptedTrim, longLog } from '../place-scenarios.ts';
import { type Canary, patch } from './canary.ts';

/** Bugs in merging the places at which the log can be trimmed. */
export const PLACE_CANARIES: readonly Canary[] = [
  {
    name: 'the offsets of a merged place are lost',
    breaks: 'after a trim, each queue begins with a message that the log has',
    caughtBy: ['trimmed away'],
    workloads: ['places'],
    groupSizes: [1],
    plant: () =>
      patch(
        Segments.prototype,
        'note',
        (original) =>
          function (this: Segments, position: number, logTimeMs: number) {
            const before = new Map(this.starts.map((start) => [start.position, start.packed]));
            const hasMerged: unknown = original.call(this, position, logTimeMs);
            for (const start of this.starts)
              Object.assign(start, { packed: before.get(start.position) ?? start.packed });
            return hasMerged;
          },
      ),
  },
  {
    name: 'the snapshots of places are deleted with those of merged ones',
    breaks: 'the files follow each trim',
    caughtBy: ['not live'],
    scenario: longLog,
    plant: () => patch(BrokerStateMachine.prototype, 'trimPlaces', () => () => []),
  },
  {
    name: 'a trim of several segments is not announced',
    breaks: 'a replica starts after a crash during a trim',
    caughtBy: ['LogCorrupt', 'not live'],
    scenario: interruptedTrim,
    plant: () => patch(SnapshotStore.prototype, 'announceTrim', () => async () => {}),
  },
];
