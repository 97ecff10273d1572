import { DedupKeys } from '../../../src/broker/sending/dedup/state/dedup-keys.ts';
import { KeyTable } from '../../../src/broker/sending/dedup/state/key-table.ts';
import type { AppliedEntry } from '../../../src/replica/types.ts';
import { type Canary, patch } from './canary.ts';

export const DEDUP_CANARIES: readonly Canary[] = [
  {
    name: 'a deduplication key is free before its window ends',
    breaks: 'of the messages with one key, one is stored in each window',
    caughtBy: ['dedup'],
    workloads: ['dedup'],
    plant: () =>
      patch(
        KeyTable.prototype,
        'find',
        (original) =>
          function (this: KeyTable, digest: Uint32Array, nowMs: number) {
            return original.call(this, digest, nowMs + 250);
          },
      ),
  },
  {
    name: 'one duplicate drops all messages of its batch',
    breaks: 'a message is dropped only if its key is taken',
    caughtBy: ['dedup', 'not live'],
    workloads: ['dedup'],
    plant: () =>
      patch(
        DedupKeys.prototype,
        'dropped',
        (original) =>
          function (this: DedupKeys, entry: AppliedEntry) {
            original.call(this, entry);
            return 0xffff_ffff;
          },
      ),
  },
];
