import { KeyIndex } from '../../../src/broker/jobs/pop/by-key/key-index.ts';
import type { Checkpoint } from '../../../src/broker/jobs/pop/state/checkpoints.ts';
import { type Canary, patch } from './canary.ts';

export const BY_KEY_CANARIES: readonly Canary[] = [
  {
    name: 'a message that has failed frees its key',
    breaks: 'the next message of a key is delivered when the one before it is done',
    caughtBy: ['key order'],
    workloads: ['bykey'],
    plant: () =>
      patch(
        KeyIndex.prototype,
        'placed',
        (original) =>
          function (this: KeyIndex, checkpoint: Checkpoint) {
            original.call(this, checkpoint);
            if (!checkpoint.isHeld) for (const offset of checkpoint.offsetsLeft()) this.finished(offset);
          },
      ),
  },
];
