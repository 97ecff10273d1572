import { Timers } from '../../../src/broker/sending/delay/state/timers.ts';
import { HalfMessages } from '../../../src/broker/sending/transactions/state/half-messages.ts';
import { TransactionChecks } from '../../../src/broker/sending/transactions/transaction-checks.ts';
import { type Canary, patch } from './canary.ts';

export const TRANSACTION_CANARIES: readonly Canary[] = [
  {
    name: 'a transaction that ended may end again',
    breaks: 'the first outcome counts',
    caughtBy: ['two outcomes', 'seen twice', 'half seen', 'duplicated', 'readers disagree'],
    workloads: ['transactions'],
    plant: () => patch(HalfMessages.prototype, 'delete', () => () => undefined),
  },
  {
    name: 'a new leader asks nobody',
    breaks: 'a producer group is asked for every outcome that is missing, across leader changes',
    caughtBy: ['not live'],
    workloads: ['transactions'],
    faults: ['transfer', 'clientCrash'],
    plant: () => patch(TransactionChecks.prototype, 'becameReady', () => () => undefined),
  },
  {
    name: 'a half message loses its delay',
    breaks: 'a committed message is not delivered before it is due',
    caughtBy: ['early'],
    workloads: ['transactions'],
    plant: () => patch(Timers.prototype, 'dueMsOf', () => () => 0),
  },
];
