import { type ArchivedSegment, History } from '../../../src/archive/history.ts';
import { Archiver } from '../../../src/archive/upload/archiver.ts';
import { ChunkReader } from '../../../src/archive/upload/chunk-reader.ts';
import { type Goal, Upload } from '../../../src/archive/upload/upload.ts';
import { ArchiveState } from '../../../src/broker/storage/archive/state.ts';
import { Groups } from '../../../src/broker/streams/groups/state/groups.ts';
import { longOutage, pruning, recoveredCopy, restoreUnderClients } from '../archive-scenarios.ts';
import { FROZEN_URL } from '../store.ts';
import { type Canary, patch } from './canary.ts';

export const ARCHIVE_CANARIES: readonly Canary[] = [
  {
    name: 'a leader archives entries that are not committed',
    breaks: 'every archived byte is in the committed log',
    caughtBy: ['archive differs', 'state differs'],
    workloads: ['archive'],
    faults: ['isolate'],
    plant: () =>
      patch(
        ChunkReader.prototype,
        'read',
        (original) =>
          function (this: ChunkReader, from: never, lastIndex: number, maxBytes: number) {
            return original.call(this, from, lastIndex + 1_000, maxBytes);
          },
      ),
  },
  {
    name: 'the archive is pruned by age alone',
    breaks: 'each time within archiveRetentionHours can be restored',
    caughtBy: ['not restorable'],
    scenario: pruning,
    // The broker then believes that no chunk needs an earlier segment.
    plant: () =>
      patch(
        History.prototype,
        'segments',
        (original) =>
          async function* (this: History, position: number) {
            for await (const { chunks, ...segment } of original.call(this, position) as AsyncIterable<ArchivedSegment>)
              yield {
                ...segment,
                chunks: chunks.map((chunk) =>
                  this.url.startsWith(FROZEN_URL) ? chunk : { ...chunk, neededFrom: segment.base },
                ),
              };
          },
      ),
  },
  {
    name: 'a chunk claims that a restore needs less of the log than it does',
    breaks: 'a restored state has all the log that it refers to',
    caughtBy: ['not restorable'],
    workloads: ['archive'],
    plant: () =>
      patch(
        Upload.prototype,
        'advance',
        (original) =>
          function (this: Upload, goalNow: () => Goal) {
            return original.call(this, () => ({
              ...goalNow(),
              startPosition: goalNow().startPosition + this.history.info.segmentBytes,
            }));
          },
      ),
  },
  {
    name: 'a recovered group keeps its history',
    breaks: 'a history is one line of a log',
    caughtBy: ['archive differs'],
    scenario: recoveredCopy,
    plant: () => patch(ArchiveState.prototype, 'endHistory', () => () => undefined),
  },
  {
    name: 'a restored group is not held',
    breaks: 'nothing is delivered or deleted before `cluster resume`',
    caughtBy: ['not held'],
    scenario: restoreUnderClients,
    plant: () =>
      patch(
        ArchiveState.prototype,
        'handle',
        (original) =>
          function (this: ArchiveState, ...args: never[]) {
            const result = original.apply(this, args);
            this.isSuspended = false;
            return result;
          },
      ),
  },
  {
    name: 'consumers stay members through a restore',
    breaks: 'consumer groups continue at their restored offsets',
    caughtBy: ['not held', 'lost'],
    scenario: restoreUnderClients,
    plant: () => patch(Groups.prototype, 'endMemberships', () => () => []),
  },
  {
    name: 'retention does not wait for the archive',
    breaks: 'an archive has no gap unless a trim was forced',
    caughtBy: ['archive gap'],
    scenario: longOutage,
    plant: () => patch(Archiver.prototype, 'neededFrom', () => () => Number.POSITIVE_INFINITY),
  },
];
