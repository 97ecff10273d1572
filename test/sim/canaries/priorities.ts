import { PopSearch } from '../../../src/broker/jobs/pop/serving/search.ts';
import { type Canary, patch } from './canary.ts';

export const PRIORITY_CANARIES: readonly Canary[] = [
  {
    name: 'a retry overtakes higher priorities',
    breaks: 'a pop gets the highest priority that has a visible message',
    caughtBy: ['priority order'],
    workloads: ['priorities'],
    plant: () =>
      patch(
        PopSearch.prototype,
        'find',
        (original) =>
          function (this: PopSearch, ...[topic, request, ...rest]: Parameters<PopSearch['find']>) {
            const lowest = topic.priorities === 0 ? 0 : original.call(this, topic, { ...request, queueId: 0 }, ...rest);
            return typeof lowest !== 'number' && lowest.checkpoint !== null
              ? lowest
              : original.call(this, topic, request, ...rest);
          },
      ),
  },
];
