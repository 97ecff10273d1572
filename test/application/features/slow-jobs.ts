import type { Feature } from '../feature.ts';
import { SLOW_MS } from '../stalls.ts';
import { assertKeysRunAlone, finishInOrder } from './order.ts';

export const slowJobs: Feature<{ readonly isSlow: boolean }> = {
  name: 'render',
  promise: 'a slow handler that ignores its signals keeps its job and its key through a deployment',
  queues: ['renders'],
  // Without pauses, each deployment meets running handlers.
  pauseMs: 0,
  async round(stage) {
    const add = (_: unknown, at: number) => stage.add({ isSlow: at < 3 }, { orderingKey: `film-${at % 3}` });
    await finishInOrder(stage, await Promise.all(Array.from({ length: 6 }, add)));
  },
  handle: ({ data }, { sleep }) => (data.isSlow ? sleep(SLOW_MS) : undefined),
  audit: assertKeysRunAlone,
};
