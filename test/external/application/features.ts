import type { Feature } from '../../application/feature.ts';
import { bulks } from '../../application/features/bulks.ts';
import { database } from '../../application/features/database.ts';
import { deadLetters } from '../../application/features/dead-letters.ts';
import { earlyRetries } from '../../application/features/early-retries.ts';
import { flows } from '../../application/features/flows.ts';
import { order } from '../../application/features/order.ts';
import { replies } from '../../application/features/replies.ts';
import { schedules } from '../../application/features/schedules.ts';
import { http } from './http.ts';

/** None of these judges a rate or a share, which crowded cores would distort. */
export const REAL_FEATURES: readonly Feature[] = [
  bulks,
  database,
  deadLetters,
  earlyRetries,
  flows,
  http,
  order,
  replies,
  schedules,
].map((feature) => ({ ...feature, pauseMs: 5_000 }));
