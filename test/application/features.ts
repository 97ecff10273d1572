import type { Feature } from './feature.ts';
import { backlogs } from './features/backlogs.ts';
import { batchResults } from './features/batch-results.ts';
import { bulks } from './features/bulks.ts';
import { cancelling } from './features/cancelling.ts';
import { chains } from './features/chains.ts';
import { database } from './features/database.ts';
import { deadLetters } from './features/dead-letters.ts';
import { delays } from './features/delays.ts';
import { earlyRetries } from './features/early-retries.ts';
import { expiry } from './features/expiry.ts';
import { floods } from './features/floods.ts';
import { flows } from './features/flows.ts';
import { histories } from './features/histories.ts';
import { httpWorkers } from './features/http-workers.ts';
import { independence } from './features/independence.ts';
import { keyRates } from './features/key-rates.ts';
import { limits } from './features/limits.ts';
import { longBatches } from './features/long-batches.ts';
import { longFlows } from './features/long-flows.ts';
import { nextJobs } from './features/next-jobs.ts';
import { oldJobs } from './features/old-jobs.ts';
import { order, sharedOrder } from './features/order.ts';
import { outages } from './features/outages.ts';
import { ownIds } from './features/own-ids.ts';
import { ownLimits } from './features/own-limits.ts';
import { postponing } from './features/postponing.ts';
import { priorities } from './features/priorities.ts';
import { progress } from './features/progress.ts';
import { reminders } from './features/reminders.ts';
import { removal } from './features/removal.ts';
import { repeatedKeys } from './features/repeated-keys.ts';
import { replies } from './features/replies.ts';
import { retries } from './features/retries.ts';
import { schedules } from './features/schedules.ts';
import { slowJobs } from './features/slow-jobs.ts';
import { tenants } from './features/tenants.ts';
import { uniqueKeys } from './features/unique-keys.ts';
import { urgency } from './features/urgency.ts';

export const FEATURES: readonly Feature[] = [
  backlogs,
  bulks,
  cancelling,
  chains,
  database,
  deadLetters,
  delays,
  earlyRetries,
  expiry,
  floods,
  flows,
  histories,
  httpWorkers,
  independence,
  keyRates,
  limits,
  longBatches,
  longFlows,
  batchResults,
  nextJobs,
  oldJobs,
  order,
  sharedOrder,
  outages,
  ownIds,
  ownLimits,
  postponing,
  priorities,
  progress,
  reminders,
  removal,
  repeatedKeys,
  replies,
  retries,
  schedules,
  slowJobs,
  tenants,
  uniqueKeys,
  urgency,
];
