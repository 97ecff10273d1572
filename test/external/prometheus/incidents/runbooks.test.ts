/* Causes each fault in a simulated cluster. The shipped rules must report it, and their runbooks must lead to it. */

import { expect, test, vi } from 'vitest';
import { EVENTS } from '../../../../src/metrics/events.ts';
import { alertsAbout } from '../../../tools/support/k8s/alert-subjects.ts';
import { alerts, runbookOf } from '../../../tools/support/k8s/rule-files.ts';
import { runCommand } from './commands.ts';
import type { Fault } from './faults/fault.ts';
import { OF_REPLICAS } from './faults/replicas.ts';
import { OF_REQUESTS } from './faults/requests.ts';
import { OF_STORAGE } from './faults/storage.ts';
import { Recording, SCRAPE_MS } from './recording.ts';
import { scrapeDuring } from './scraper.ts';
import { MINUTE, Stage } from './stage.ts';

// These read the real process, and wait for its event loop.
vi.mock('../../../../src/metrics/process-metrics.ts', () => ({
  ProcessMetrics: class {
    text = (): string => '';
  },
}));

const FAULTS: Readonly<Record<string, Fault>> = { ...OF_REPLICAS, ...OF_STORAGE, ...OF_REQUESTS };
/** Only a real process logs this, when its start fails. */
const NOT_SIMULATED = ['start refused'];

const isCommand = (name: string): boolean => name.startsWith('ledgermq ');
const isMetric = (name: string): boolean => name === 'up' || /^(ledgermq|rocketmq)_/.test(name);

/** The events, metrics and commands that an alert's runbook names under "Look". */
function namedBy(alert: string): string[] {
  const look = /^\*\*Look\*\*.*/m.exec(runbookOf(`LedgerMQ${alert}`))?.[0] ?? '';
  return [...look.matchAll(/`(.+?)`/g)]
    .map(([, name = '']) => name)
    .filter((name) => name in EVENTS || isMetric(name) || isCommand(name));
}

async function lookAt(name: string, stage: Stage, recording: Recording): Promise<string> {
  if (isCommand(name)) return runCommand(stage, name.split(' ').slice(1));
  if (isMetric(name)) return recording.last(name).join('\n');

  const lines = stage.replicas.flatMap(({ log }) => log).filter(({ event }) => event === name);
  return [...new Set(lines.map(({ fields }) => JSON.stringify(fields)))].join('\n');
}

test('each critical alert, and each about requests, has faults that show all that its runbook names', () => {
  const critical = alerts().flatMap(({ alert, labels }) => (labels?.['severity'] === 'critical' ? alert : []));

  for (const alert of [...critical, ...alertsAbout('requests')].map((name) => name.replace('LedgerMQ', ''))) {
    const own = Object.values(FAULTS).filter((fault) => fault.alerts.includes(alert));
    const shown = new Set(own.flatMap(({ shows }) => Object.keys(shows[alert] ?? {})));
    expect.soft(shown.size, alert).toBeGreaterThan(0);
    expect.soft(shown, alert).toEqual(new Set(namedBy(alert).filter((name) => !NOT_SIMULATED.includes(name))));
  }
});

test.each(Object.entries(FAULTS))('%s', async (_, fault) => {
  const stage = new Stage({ isSecure: true, ...fault });
  const recording = new Recording();
  const story = async (): Promise<void> => {
    await stage.sleep(SCRAPE_MS);
    await Promise.all([fault.happen(stage), stage.sleep(fault.minutes * MINUTE - SCRAPE_MS / 2)]);
  };

  await stage.play(async () => {
    await stage.client.admin().createTopic('orders', { queues: 1 });
    await fault.prepare?.(stage);
    await scrapeDuring(stage, recording, story());

    for (const [alert, shown] of Object.entries(fault.shows))
      for (const [name, pattern] of Object.entries(shown))
        expect.soft(await lookAt(name, stage, recording), `${alert}: ${name}`).toMatch(pattern);
  });

  expect(await recording.fired(fault.platform ?? 'servers')).toEqual(new Set(fault.alerts));
});
