import { Broker } from '../../../src/broker/broker.ts';
import { Leadership } from '../../../src/broker/context.ts';
import { OffsetShift } from '../../../src/broker/storage/shift/state.ts';
import { LogCopy } from '../../../src/standby/following/log-copy.ts';
import type { Takeover } from '../../../src/standby/handover.ts';
import { lostEnd } from '../standby/lost-end.ts';
import { busyPromotion, formerSiteReturns, readsBeyond } from '../standby/scenarios.ts';
import { type Canary, patch } from './canary.ts';

export const STANDBY_CANARIES: readonly Canary[] = [
  {
    name: 'a leader stores sends after it has committed its stop',
    breaks: 'a planned promotion loses nothing',
    caughtBy: ['lost', 'two sites'],
    scenario: busyPromotion,
    plant: () => patch(Leadership.prototype, 'setBar', () => () => undefined),
  },
  {
    name: 'two recoveries of one copy get the same shift',
    breaks: 'no reader skips a message that was confirmed after a recovery',
    caughtBy: ['skipped'],
    scenario: (seed) => lostEnd(seed, 'two recoveries of equal copies'),
    plant: () =>
      patch(
        OffsetShift.prototype,
        'fork',
        (original) =>
          function (this: OffsetShift) {
            original.call(this, 0);
          },
      ),
  },
  {
    name: 'a standby replica keeps its entries beyond the takeover',
    breaks: 'all replicas of a promoted group continue from one entry',
    caughtBy: ['not live', 'state differs', 'AssertionError', 'LogDiverged'],
    scenario: readsBeyond,
    plant: () =>
      patch(
        LogCopy.prototype,
        'reach',
        (original) =>
          async function (this: LogCopy, takeover: Takeover, history: never) {
            return (await this.open()).end.index > takeover.point.lastIndex
              ? 'reached'
              : await original.call(this, takeover, history);
          },
      ),
  },
  {
    name: 'a site that starts serves before it has asked the store',
    breaks: 'a replaced site stops as soon as it reaches the store',
    caughtBy: ['two sites'],
    scenario: formerSiteReturns,
    plant: () =>
      patch(
        Broker.prototype,
        'bar',
        (original) =>
          function (this: Broker, cause: string | null) {
            original.call(this, cause?.includes('is asking') ? null : cause);
          },
      ),
  },
];
