import { LogTimes } from '../../../src/client/connections/log-times.ts';
import { type Canary, patch } from './canary.ts';

function clientTimeOffBy(errorMs: number): () => void {
  return patch(
    LogTimes.prototype,
    'nowMs',
    (original) =>
      function (this: LogTimes, brokerName: string) {
        const nowMs = original.call(this, brokerName) as number | null;
        return nowMs === null ? null : nowMs + errorMs;
      },
  );
}

export const EXPIRY_CANARIES: readonly Canary[] = [
  {
    name: 'clients are a second ahead of log time',
    breaks: 'no message is skipped before its expiry',
    caughtBy: ['expired early'],
    workloads: ['expiry'],
    plant: () => clientTimeOffBy(1_000),
  },
  {
    name: 'clients are a second behind log time',
    breaks: 'no attempt begins after the expiry',
    caughtBy: ['expired attempt'],
    workloads: ['expiry'],
    plant: () => clientTimeOffBy(-1_000),
  },
];
