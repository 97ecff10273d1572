import { hash } from 'node:crypto';
import { RESULTS_TOPIC } from '../../../../src/protocol/names.ts';
import { Perm } from '../../../../src/protocol/perm.ts';
import { CHANGING_LEADERS, SICK, WELL } from './consumers.ts';
import { fail, HOUR, type Incident, type Scene } from './incident.ts';
import { MINUTE } from './stage.ts';

const KIB = 1024;
export const SMALL_LOG = { segmentBytes: 512 * KIB, snapshotIntervalBytes: 512 * KIB, retentionHours: 1 / 60 };

/** Segments of zeros would be compressed. */
export const NOISE = Buffer.concat(Array.from({ length: 1_000 }, (_, at) => hash('sha512', String(at), 'buffer')));

function transaction(checkLocalTransaction: () => 'commit' | 'unknown'): Incident['begin'] {
  return async (it, { client }) => {
    await it.consume(() => {});
    const producer = client.transactionProducer({ group: it.name, checkLocalTransaction });
    await producer.sendInTransaction({ topic: it.name, body: 'x' }, () => 'unknown');
  };
}

const RETENTION: Scene = {
  minutes: 13,
  config: SMALL_LOG,
  incidents: {
    allAreConsumed: {
      alerts: [],
      begin: (it) => it.consume(() => {}).then(() => it.flow(() => ({ body: NOISE }), 20_000)),
    },
    aBacklogIsKept: {
      alerts: ['BacklogOld', 'ConsumerLag', 'ConsumersGone'],
      begin: (it) => it.desert().then(() => it.send()),
    },
    aBacklogIsDropped: {
      alerts: ['MessagesLost'],
      cause: /deleted/,
      async begin(it, { client }) {
        await client.admin().setBacklogPolicy(it.name, 'drop');
        await it.desert();
        await it.send();
      },
    },
    resultsExceedTheirQuota: {
      only: 'jobs',
      alerts: ['ResultsLost'],
      async begin({ name }, { client, every }) {
        await client.admin().setRetention(RESULTS_TOPIC, { retentionMs: HOUR, maxBytes: 32 * KIB });
        const jobs = client.jobs(name, { keepResult: true });
        await jobs.work(() => NOISE.toString('hex', 0, 4 * KIB));
        every(20_000, () => jobs.add('x'));
      },
    },
  },
};

const FULL_DISK: Scene = {
  minutes: 8,
  config: { ...SMALL_LOG, retentionHours: 72 },
  incidents: {
    aBacklogFillsIt: {
      alerts: ['BacklogFillsDisk'],
      cause: /cannot free its disks/,
      async begin(it) {
        await it.desert();
        for (let message = 0; message < 50; message++) await it.send({ body: NOISE });
      },
    },
  },
  begin({ replicas }) {
    for (const { disk } of replicas) disk.capacityBytes = Math.round(disk.usedBytes() / 0.88);
  },
};

const UNDELIVERED: Scene = {
  minutes: 7,
  incidents: {
    checksThrow: { alerts: ['TransactionsUnanswered'], problem: /Unanswered transactions/, begin: transaction(fail) },
    aScheduleCannotWrite: {
      alerts: ['ScheduleOverdue'],
      problem: /Schedule overdue/,
      schedule: /not writable/,
      async begin(it, { client }) {
        await it.consume(() => {});
        await client.admin().setSchedule('stock', { everyMs: 15_000, message: { topic: it.name, body: 'x' } });
        await client.admin().updateTopic(it.name, { perm: Perm.read });
      },
    },
  },
};

const FROZEN_DISK: Scene = {
  minutes: 6,
  incidents: {
    delaysEnd: {
      alerts: ['DelayedLate'],
      async begin(it) {
        await it.consume(() => {});
        // The delivery of the first one hangs, and the second one waits for it.
        for (const delayMs of [MINUTE, 1.5 * MINUTE]) await it.send({ delayMs });
      },
    },
  },
  begin({ replicas }) {
    for (const { disk } of replicas) disk.faults.frozenUntilUs = 6.4 * MINUTE * 1_000;
  },
};

/** An alert without a consumer group is about its whole scene. So its healthy case is in another one. */
export const SCENES: Readonly<Record<string, Scene>> = {
  'sick consumers': SICK,
  'healthy consumers': {
    ...WELL,
    incidents: { ...WELL.incidents, checksCommit: { alerts: [], begin: transaction(() => 'commit') } },
  },
  'changing leaders': CHANGING_LEADERS,
  'undelivered messages': UNDELIVERED,
  'the last check': {
    minutes: 18,
    incidents: {
      checksDoNotKnow: {
        alerts: ['TransactionsDiscarded', 'TransactionsUnanswered'],
        ends: ['TransactionsUnanswered'],
        begin: transaction(() => 'unknown'),
      },
    },
  },
  'a short retention': RETENTION,
  'a full disk': FULL_DISK,
  'a frozen disk': FROZEN_DISK,
};
