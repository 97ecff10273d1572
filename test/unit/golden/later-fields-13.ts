import { Op, type Requests, type Responses } from '../../../src/protocol/operations.ts';
import { REQUESTS, RESPONSES } from '../../tools/support/protocol/samples.ts';
import { retired } from './retired-fields.ts';

const diagnosis = RESPONSES[Op.diagnose];
const refusal = {
  code: 'NO_PERMISSION',
  topic: 't',
  group: 'g',
  user: 'u',
  count: 3,
  isOngoing: true,
  isTraffic: true,
};

const requests: Partial<Requests> = {
  [Op.moveJobsOut]: {
    ...REQUESTS[Op.moveJobsOut],
    pack: { to: 'b', above: 1, cursor: { list: 2, unit: 3 }, takesLongDelays: true },
  },
};

const responses: Partial<Responses> = {
  [Op.topicList]: { ...RESPONSES[Op.topicList], ...retired({ fences: true }) },
  [Op.moveStatus]: { ...RESPONSES[Op.moveStatus], takesLongDelays: true },
  [Op.diagnose]: {
    ...diagnosis,
    refusals: [{ ...refusal, forMs: 6, agoMs: 2, operation: 'send', client: 'c', detail: 'no' }],
    filters: diagnosis.filters.map((filter) => ({ ...filter, forMs: 7 })),
    unacknowledged: diagnosis.unacknowledged.map((consumer) => ({ ...consumer, forMs: 8 })),
    unfair: [{ group: 'g', topic: 't', forMs: 9 }],
  },
  [Op.jobQueueHealth]: {
    queues: RESPONSES[Op.jobQueueHealth].queues.map((queue) => ({
      ...queue,
      crashes: { queueId: 3, offset: 9, deaths: 4, jobs: 2 },
    })),
  },
};

/** The fields that level 13 added to operations. */
export const LEVEL_13_FIELDS = { requests, responses };
