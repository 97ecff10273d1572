import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import { NEAR_DAYS } from '../../sending/delay/state/delay-limits.ts';

/** Why a due time was refused. The time itself is not known here, so the text names each limit that it can have met. */
export function delayCause({ replica, state }: BrokerContext): string {
  const { brokerName, timers } = state;
  const logTimeMs = replica.logTimeMs();
  const now = `the broker's time, ${new Date(logTimeMs).toISOString()}`;
  const remedy = 'set an earlier deliverAt or a shorter delayMs';

  if (timers.limits.hasFarHourLeft(logTimeMs))
    return `the delivery time is more than ten years after ${now}: ${remedy}`;

  const full = `broker group ${brokerName} has messages for ${StateLimits.maxFarHours} different hours beyond the next ${NEAR_DAYS} days`;
  return `${full}, and takes no further hour: round deliverAt to midnight in UTC, which is always taken up to ten years after ${now}`;
}
