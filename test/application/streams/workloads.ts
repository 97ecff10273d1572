/** What the web server and the operator do with the stream of orders. */
import assert from 'node:assert/strict';
import type { Prng } from '../../sim/prng.ts';
import { type Job, runsOf } from '../account.ts';
import type { Application } from '../application.ts';
import { eachJobMeetsItsFate } from '../audits.ts';
import { fencingLosesNoWrite } from '../fencing.ts';
import type { Workload } from '../workload.ts';
import {
  keysKeepTheirOrder,
  noAttemptIsLost,
  onlyUncommittedAreRepeated,
  type Rewind,
  withoutFailedRuns,
} from './audits.ts';
import { lateConsumer } from './late-consumer.ts';
import { ACCOUNTING, batchWaitOf, ORDERS, type OrderEvent } from './readers.ts';
import { subscriptions } from './subscriptions.ts';
import { waitingRetries } from './waiting-retries.ts';

export const CUSTOMERS = Array.from({ length: 8 }, (_, at) => `customer-${at + 1}`);

const REMINDER = 'reminder';
const LEVEL_REMINDER = 'level-reminder';
/** Longer than a change of the stream, so that reminders wait before it, and become due during and after it. */
const MAX_REMINDER_MS = 25_000;

type Decision = 'commit' | 'rollback';

/** @param rewinds grows during the run */
export const streamWorkloads = (application: Application, rewinds: readonly Rewind[], random: Prng): Workload[] => [
  events(application, rewinds, random.fork()),
  transactions(application, random.fork()),
  subscriptions(application, random.fork()),
  waitingRetries(application),
  lateConsumer(application),
];

/** Enters an event into the account, with a copy for each reader. */
function prepare(application: Application, key: string, failsOnce = false, tag = '') {
  const { account, setup } = application;
  const body: OrderEvent = { id: application.unique(ORDERS), failsOnce };
  const copies = application.readers.map(({ name }) =>
    account.open({ id: body.id, queue: name, tag, key, addedMs: setup.nowMs() }),
  );
  return { copies, message: { topic: ORDERS, orderingKey: key, body } };
}

/** Waits until these readers have finished all stored events. */
export function untilRead(application: Application, readers = application.readers): Promise<void> {
  const stored = readers
    .flatMap(({ name }) => application.account.jobsOf(name))
    .filter(({ fate }) => fate === 'finished');
  return application.untilRun('finished', stored);
}

/** A round does not wait for the readers, so that events also arrive while a reader is cut off or deployed. */
function events(application: Application, rewinds: readonly Rewind[], random: Prng): Workload {
  const { account, web, operator } = application;
  const producer = web.producer();
  return {
    promise: 'each reader of a stream gets each event, in order if it asks for that, and repeats only uncommitted ones',
    where: ORDERS,
    pauseMs: 1_500,
    async round() {
      const anyKey = (): string => random.pick(CUSTOMERS);
      const eventOf = (key: string) => prepare(application, key, random.chance(0.05)).message;
      const key = anyKey();
      const sendEach = () =>
        Promise.all(Array.from({ length: random.between(1, 3) }, () => producer.send(eventOf(key))));
      const sendMany = () => producer.sendMany([key, anyKey(), key].map(eventOf));
      await application.send(random.chance(0.3) ? sendMany : sendEach);
    },
    async beforeDays() {
      // Retention deletes these, so the readers must continue in queues that have lost their beginning.
      for (const customer of CUSTOMERS) await producer.send(prepare(application, customer).message);
      await untilRead(application);
      await operator.admin().pauseGroup(ACCOUNTING.group);
      return async () => {
        assert.equal(runsOf(account.jobsOf(ACCOUNTING.name)).length, CUSTOMERS.length, 'the paused group has run');
        await operator.admin().resumeGroup(ACCOUNTING.group);
        await untilRead(application, [ACCOUNTING]);
      };
    },
    audit() {
      for (const { name, kind } of application.readers) {
        const copies = account.jobsOf(name);
        eachJobMeetsItsFate(copies);
        noAttemptIsLost(copies);
        // A broadcasting consumer has its offsets in its own memory.
        onlyUncommittedAreRepeated(copies, kind === 'broadcasting' ? [] : rewinds, batchWaitOf(kind));

        const immediate = copies.filter(({ tag }) => tag !== REMINDER && tag !== LEVEL_REMINDER);
        for (const inOrder of [immediate, copies.filter(({ tag }) => tag === LEVEL_REMINDER)]) {
          if (kind === 'ordered' || kind === 'loop') keysKeepTheirOrder(inOrder);
          if (kind === 'atomicBatches') keysKeepTheirOrder(inOrder.map(withoutFailedRuns));
        }
        if (kind === 'ordered' || kind === 'atomicBatches') fencingLosesNoWrite(copies);
      }
    },
  };
}

/** The audit of the other events judges these, too: they share the keys, and so the rows behind the fencing. */
export function streamReminders(application: Application, random: Prng): Workload {
  const producer = application.web.producer();
  return {
    promise: "a stream's reminder follows its key, and those of one level keep their order",
    where: ORDERS,
    pauseMs: 2_000,
    async round() {
      const remind = (tag: string, delay: object): Promise<unknown> =>
        application.send(() => {
          const { message } = prepare(application, random.pick(CUSTOMERS), false, tag);
          return producer.send({ ...message, ...delay });
        });
      await remind(LEVEL_REMINDER, { delayTimeLevel: 2 });
      if (random.chance(0.7)) await remind(REMINDER, { delayMs: random.between(1, MAX_REMINDER_MS) });
    },
  };
}

function transactions(application: Application, random: Prng): Workload {
  /** The application's database, by the id of the message. */
  const decisions = new Map<string, Decision>();
  const producer = application.web.transactionProducer({
    group: 'payments',
    checkLocalTransaction: ({ msgId }) => decisions.get(msgId) ?? 'unknown',
  });

  function decide(msgId: string, copies: readonly Job[], decision: Decision): void {
    application.account.update();
    assert.equal(runsOf(copies).length, 0, `${msgId} was delivered before its transaction had ended`);
    decisions.set(msgId, decision);
    if (decision === 'commit') for (const copy of copies) copy.fate = 'finished';
  }

  /** @param isReported false: the broker must ask for the decision */
  function pay(decision: Decision, isReported: boolean): Promise<void> {
    return application.send(async () => {
      const { copies, message } = prepare(application, application.unique('payment'));
      for (const copy of copies) copy.fate = 'unstored';
      await producer.sendInTransaction(message, async ({ msgId }) => {
        await application.sleep(random.between(0, 500));
        decide(msgId, copies, decision);
        return isReported ? decision : 'unknown';
      });
    });
  }

  return {
    promise: "readers get a transaction's event exactly if it commits",
    where: ORDERS,
    pauseMs: 15_000,
    async round() {
      await Promise.all([pay('commit', true), pay('commit', false), pay('rollback', true), pay('rollback', false)]);
    },
  };
}
