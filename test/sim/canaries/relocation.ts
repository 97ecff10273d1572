import { RelocatedBatches } from '../../../src/broker/storage/retention/relocation/state/relocated-batches.ts';
import { SHORT_LOG } from '../workloads/workload.ts';
import { type Canary, patch } from './canary.ts';

export const RELOCATION_CANARIES: readonly Canary[] = [
  {
    name: 'a relocated batch is looked for where it was stored first',
    breaks: 'a delivery is retained as long as its own entry, though its bytes are older',
    caughtBy: ['lost', 'not live', 'readers disagree'],
    workloads: ['delay'],
    config: SHORT_LOG,
    // Until it restarts, a replica still has the old place in memory.
    faults: ['kill'],
    plant: () => patch(RelocatedBatches.prototype, 'placeOf', () => (name: number) => name),
  },
  {
    name: 'a timer that was relocated counts at its old place, too',
    breaks: 'what waits is delivered once, wherever its unit lies',
    caughtBy: ['delivered twice', 'not live', 'lost', 'AssertionError'],
    workloads: ['delay'],
    config: SHORT_LOG,
    groupSizes: [1],
    plant: () => patch(RelocatedBatches.prototype, 'isMoved', () => () => false),
  },
];
