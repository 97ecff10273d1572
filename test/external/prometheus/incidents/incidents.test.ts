/* Causes each incident in a simulated cluster, and gives the brokers' own metrics to the shipped rules. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { parse } from 'yaml';
import { healthText } from '../../../../src/dashboard/texts/health-texts.ts';
import { truePace } from '../../../../src/dashboard/texts/pace-texts.ts';
import { isAboutMessages } from '../../../tools/support/k8s/alert-subjects.ts';
import { allQueries } from '../../../tools/support/k8s/dashboard-files.ts';
import { alerts, ROOT } from '../../../tools/support/k8s/rule-files.ts';
import { fail, type Incident, type Kind, type Scene, Subject } from './incident.ts';
import { type Recording, SCRAPE_MS } from './recording.ts';
import { SCENES } from './scenes.ts';
import { record, unscraped } from './scraper.ts';
import { MINUTE, type Stage } from './stage.ts';

// These read the real process, and wait for its event loop.
vi.mock('../../../../src/metrics/process-metrics.ts', () => ({
  ProcessMetrics: class {
    text = (): string => '';
  },
}));
vi.setConfig({ testTimeout: 600_000 });

const KINDS: readonly Kind[] = ['jobs', 'stream'];
const ONLY_FOR: Readonly<Record<string, Kind>> = { StreamFails: 'stream', ResultsLost: 'jobs' };
const RULES = new Map(
  alerts().flatMap((rule) => (isAboutMessages(rule.alert) ? [[rule.alert.replace('LedgerMQ', ''), rule]] : [])),
);
const DEAD_LETTERS = 'ALERTS{alertstate="firing", alertname="LedgerMQDeadLetters"}';
const KEDA_QUERY: string = parse(readFileSync(join(ROOT, 'k8s/examples/keda-workers.yaml'), 'utf8')).spec.triggers[0]
  .metadata.query;

interface Case extends Incident {
  readonly name: string;
  readonly kind: Kind;
  readonly alerts: readonly string[];
}

function casesOf({ incidents }: Scene): Case[] {
  return Object.entries(incidents).flatMap(([name, { alerts: raised, ...incident }]) =>
    (incident.only ? [incident.only] : KINDS).map((kind) => ({
      ...incident,
      name: `${name}-${kind}`,
      kind,
      alerts: 'jobs' in raised ? raised[kind] : raised,
    })),
  );
}

async function checkPages(cases: readonly Case[], { page }: Stage, minutes: number): Promise<void> {
  const [{ problems }, groups, schedules] = await Promise.all([page('overview'), page('groups'), page('schedules')]);
  for (const { name, health, cause, problem, schedule, finishedPerMin, alerts: raised } of cases) {
    const group = await page('group', { group: name });
    const judged = group.queue ?? group.stream;
    const listed = groups.rows.find((row) => row.group === name)?.health;
    if (health)
      for (const row of [judged, listed]) expect.soft(String(row && healthText(row, false)), name).toMatch(health);
    if (cause) expect.soft(String(group.cause), name).toMatch(cause);
    if (finishedPerMin !== undefined)
      expect.soft(truePace(group)?.finishedPerS, name).toBeLessThanOrEqual(finishedPerMin / 60);
    if (schedule)
      expect.soft(String(schedules.rows.find(({ topic }) => topic === name)?.problem), name).toMatch(schedule);

    const own = problems.filter(({ object }) => object === name);
    if (raised.length === 0) expect.soft(own, name).toEqual([]);
    if (problem)
      expect
        .soft(own.find(({ title }) => problem.test(title))?.forMs ?? 0, name)
        .toBeGreaterThan(0.75 * minutes * MINUTE);
  }
}

async function checkAlerts(cases: readonly Case[], recording: Recording): Promise<void> {
  const firing = `ALERTS{alertstate="firing", alertname=~"LedgerMQ(${[...RULES.keys()].join('|')})"}`;
  const samples = await recording.query(`${firing} or 0 * max_over_time(${firing}[1h])`);
  const line = (group: string, alert: string, hasEnded: boolean): string =>
    `${group}: ${alert}${hasEnded ? ', ended' : ''}`;
  const fired = samples.map(({ labels, value }) =>
    line(labels['consumer_group'] ?? 'cluster', labels['alertname'] ?? '', value === 0),
  );
  const expected = cases.flatMap(({ name, alerts: raised, ends = [] }) =>
    raised.map((alert) =>
      line(
        RULES.get(alert)?.expr.includes('consumer_group') ? name : 'cluster',
        `LedgerMQ${alert}`,
        ends.includes(alert),
      ),
    ),
  );
  expect.soft(new Set(fired)).toEqual(new Set(expected));

  for (const { name, demand } of cases.filter((each) => each.demand !== undefined))
    expect
      .soft(await recording.query(KEDA_QUERY.replaceAll(/billing|orders/g, name)), name)
      .toEqual([{ labels: {}, value: demand }]);
}

test('each alert has an incident in a job queue and in a stream, unless alert-subjects.ts says that it is not about messages', () => {
  const caused = Object.values(SCENES)
    .flatMap(casesOf)
    .flatMap(({ kind, alerts: raised }) => raised.map((alert) => `${alert} ${kind}`));
  const needed = [...RULES.keys()].flatMap((alert) => KINDS.map((kind) => `${alert} ${ONLY_FOR[alert] ?? kind}`));
  expect(new Set(caused)).toEqual(new Set(needed));
});

test.each(Object.entries(SCENES))(
  '%s: the alerts and the pages name each incident, and nothing else',
  async (_, scene) => {
    const cases = casesOf(scene);
    const begin = async (stage: Stage): Promise<void> => {
      for (const { name } of cases) await stage.client.admin().createTopic(name, { queues: 1 });
      await Promise.all(cases.map((each) => each.begin(new Subject(each.name, each.kind, stage), stage)));
      scene.begin?.(stage);
    };
    await checkAlerts(cases, await record(scene, begin, (stage) => checkPages(cases, stage, scene.minutes)));
  },
);

/** The query of a tile on Grafana's dashboard of consumer groups. */
function tileOf(title: string, group: string): string {
  const { expr } = allQueries().find(({ panel }) => panel === `ledgermq-consumers: ${title}`) ?? expect.unreachable();
  return expr.replaceAll(/\$(cluster|namespace)/g, 'ledgermq').replaceAll('$consumer_group', group);
}

async function addDeadLetter(stage: Stage): Promise<void> {
  const orders = new Subject('orders', 'jobs', stage);
  await stage.client.admin().createTopic('orders', { queues: 1 });
  await orders.consume(fail, { maxAttempts: 1 });
  await orders.send();
}

test('a restart of the leader ends neither the alert for a dead letter nor its count in Grafana', async () => {
  const begin = async (stage: Stage): Promise<void> => {
    const { leader } = stage;
    await addDeadLetter(stage);
    stage
      .sleep(MINUTE)
      .then(() => leader.stop())
      .then(() => leader.start(), stage.fail);
  };
  const recording = await record({ minutes: 4 }, begin, async () => {});

  expect.soft(await recording.query(tileOf('Dead letters that wait', 'orders'))).toEqual([{ labels: {}, value: 1 }]);
  for (const platform of ['servers', 'kubernetes'] as const)
    expect
      .soft(await recording.query(DEAD_LETTERS, platform), platform)
      .toMatchObject([{ labels: { consumer_group: 'orders' } }]);
});

test('a missed scrape does not make an old dead letter look new', async () => {
  const begin = async (stage: Stage): Promise<void> => {
    await addDeadLetter(stage);
    stage
      .sleep(2 * MINUTE - SCRAPE_MS / 2)
      .then(() => unscraped(stage.replicas, stage.sleep(SCRAPE_MS)))
      .catch(stage.fail);
  };
  const recording = await record({ minutes: 13 }, begin, async () => {});

  expect(await recording.query('min_over_time(up[11m30s])')).toMatchObject([{ value: 0 }]);
  expect(await recording.query(`max_over_time(${DEAD_LETTERS}[2m])`)).toEqual([]);
});

test('a follower with a slow disk has an alert and a problem, and is not offered as leader', async () => {
  let slow = 0;
  const begin = async (stage: Stage): Promise<void> => {
    await stage.client.admin().createTopic('orders', { queues: 1 });
    slow = (await stage.page('brokers')).rows.find(({ canLead }) => canLead)?.replicaId ?? 0;
    (stage.replicas[slow - 1] ?? expect.unreachable()).disk.faults.latencyMs = 2_000;
    new Subject('orders', 'stream', stage).flow();
  };
  const recording = await record({ minutes: 11, groups: { a: 3 } }, begin, async ({ page }) => {
    const sick = (await page('brokers')).rows.filter(({ healthy }) => !healthy);
    expect(sick).toMatchObject([{ replicaId: slow, canLead: false, fault: expect.stringContaining('slow disk') }]);
    const { problems } = await page('overview');
    expect(problems).toMatchObject([{ title: 'Slow disk', object: `a-${slow}` }]);
    expect(problems[0]?.forMs).toBeGreaterThan(11 * MINUTE);
  });
  const fired = await recording.query('ALERTS{alertstate="firing", alertname="LedgerMQFsyncSlow"}');
  expect(fired).toMatchObject([{ labels: { replica_id: String(slow) } }]);
});
