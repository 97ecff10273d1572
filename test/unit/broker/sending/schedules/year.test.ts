import { expect, test } from 'vitest';
import { Prng } from '../../../../sim/prng.ts';
import { SchedulingBroker } from './scheduling-broker.ts';

const HOUR_MS = 3_600_000;
/** Each time falls into the gap or the repeated span of its zone, if the zone has one. */
const SCHEDULES = [
  ['Europe/Berlin', '02:30'],
  ['America/New_York', '01:30'],
  ['America/Havana', '00:00'],
  ['Australia/Lord_Howe', '02:15'],
  ['Asia/Kathmandu', '23:59'],
] as const;

test('a year of daily schedules in five zones, with failovers and wrong clocks, misses and doubles nothing', () => {
  const broker = new SchedulingBroker();
  const { replica } = broker;
  const random = new Prng(39);
  replica.passTime(Date.parse('2027-01-01T12:00Z') - broker.nowMs);
  for (const [timeZone, time] of SCHEDULES)
    broker.set({ cron: `${time.slice(3)} ${time.slice(0, 2)} * * *`, timeZone }, {}, timeZone);
  const counts = { failovers: 0, lostEntries: 0 };
  while (broker.nowMs < Date.parse('2028-01-03T00:00Z')) {
    // The broker follows log time, so its own timers need only a second in each step.
    replica.passTime(random.between(0, 4 * HOUR_MS));
    if (random.chance(0.1)) replica.aheadMs = random.pick([0, random.between(0, 3 * HOUR_MS)]);
    const placed = broker.placed.length;
    broker.wait(1_000);
    const clocksMs = broker.nowMs - replica.aheadMs;
    if (!replica.allApplied() && random.chance(0.3)) {
      counts.failovers++;
      const isLost = random.chance(0.5);
      counts.lostEntries += Number(isLost);
      if (isLost) replica.truncateFrom(replica.appliedIndex() + 1);
      broker.failOver();
    }
    replica.settle();
    for (const { schedule } of broker.placed.slice(placed)) expect(schedule?.dueAtMs).toBeLessThanOrEqual(clocksMs);
  }
  expect(Math.min(counts.failovers, counts.lostEntries)).toBeGreaterThan(100);

  const days = Array.from({ length: 364 }, (_, i) => new Date(Date.UTC(2027, 0, 3 + i)).toISOString().slice(0, 10));
  for (const [timeZone, time] of SCHEDULES) {
    const format = new Intl.DateTimeFormat('sv-SE', { timeZone, dateStyle: 'short', timeStyle: 'short' });
    const all = broker.placed.flatMap(({ schedule }) =>
      schedule?.name === timeZone ? format.format(schedule.dueAtMs) : [],
    );
    const runs = all.filter((local) => local >= '2027-01-03' && local < '2028-01-02');
    expect(runs.map((local) => local.slice(0, 10))).toEqual(days);
    // Only the day on which the time does not exist has another one.
    expect(runs.filter((local) => !local.endsWith(time)).length).toBeLessThanOrEqual(1);
  }
});
