import { QuotaMeters } from '../../../src/broker/sending/quotas/quota-meters.ts';
import { Quotas } from '../../../src/broker/sending/quotas/state.ts';
import { type Canary, MANY_SNAPSHOTS, patch } from './canary.ts';

export const QUOTA_CANARIES: readonly Canary[] = [
  {
    name: 'what is sent is not counted against its quota',
    breaks: 'no more is stored than a rate allows',
    caughtBy: ['over quota'],
    workloads: ['quotas'],
    plant: () => patch(QuotaMeters.prototype, 'take', () => () => undefined),
  },
  {
    name: 'a restored state has no quotas',
    breaks: 'quotas are in the log, every leader holds to the same',
    caughtBy: ['state differs', 'quotas differ', 'over quota'],
    workloads: ['quotas'],
    config: MANY_SNAPSHOTS,
    faults: ['kill', 'transfer'],
    plant: () => patch(Quotas.prototype, 'unpack', () => () => undefined),
  },
];
