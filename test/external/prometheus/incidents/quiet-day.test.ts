import { expect, test, vi } from 'vitest';
import { EVER_FIRING, Recording } from './recording.ts';
import { ROUTINE_SETTING, Routine } from './routine.ts';
import { scrapeDuring } from './scraper.ts';
import { Stage } from './stage.ts';

// These read the real process, and wait for its event loop.
vi.mock('../../../../src/metrics/process-metrics.ts', () => ({
  ProcessMetrics: class {
    text = (): string => '';
  },
}));

const WARNINGS = [
  // In a rollout, one broker after the other is away.
  { alertname: 'LedgerMQBrokerDead', severity: 'warning' },
  // The brokers cannot know that this pod will not return.
  { alertname: 'LedgerMQConsumerLag', severity: 'warning', consumer_group: '%BROADCAST%web%web-1' },
];

test('a day of routine work raises no critical alert, and only these warnings', async () => {
  const stage = new Stage(ROUTINE_SETTING);
  const routine = new Routine(stage);
  const recording = new Recording();
  await stage.play(async () => {
    await routine.open();
    await scrapeDuring(stage, recording, routine.passDay());
  });

  for (const platform of ['servers', 'kubernetes'] as const) {
    const fired = await recording.query(`group by (alertname, severity, consumer_group) (${EVER_FIRING})`, platform);
    expect.soft(new Set(fired.map(({ labels }) => labels)), platform).toEqual(new Set(WARNINGS));
  }
});
