/** Several web processes change the plans of a few subscribers in one database. Some are slow, and some die. */
import assert from 'node:assert/strict';
import type { DatabaseSync } from 'node:sqlite';
import { LedgerError, type OutcomeStore, SqliteOutcomes } from '../../../src/index.ts';
import type { Prng } from '../../sim/prng.ts';
import type { Job } from '../account.ts';
import type { Application } from '../application.ts';
import type { Workload } from '../workload.ts';
import { ORDERS, type OrderEvent } from './readers.ts';

/** The flag with which an operator asks for a producer of the group that has none. */
export const START_PRODUCERS = 'start the producers';

const SUBSCRIBERS = 2;
const PROCESSES = 3;
const GROUP = 'subscriptions';
/** It shares the table with the other group, whose producers prune it. */
const DESERTED_GROUP = 'cancellations';

type Fate = 'lives' | 'diesBeforeCommit' | 'diesAfterCommit';

/** The readers' audit checks the order: an event enters the account in its database transaction. */
export function subscriptions(application: Application, random: Prng): Workload {
  const { setup, account, web } = application;
  const database = setup.createDatabase(GROUP);
  const store = new SqliteOutcomes(database, { clock: setup.clock });
  web.databaseProducer({ group: GROUP, store });
  /** The events that wait for a producer of the deserted group. */
  const stuck: Job[] = [];

  /** @returns the event's copies for the readers, if its transaction has committed */
  async function change(key: string, fate: Fate, group = GROUP): Promise<Job[]> {
    const body: OrderEvent = { id: application.unique('plan'), failsOnce: false };
    const beganMs = setup.nowMs();
    let copies: Job[] = [];
    const work = (): void => {
      if (fate === 'diesBeforeCommit') throw new Error('killed');
      copies = application.readers.map(({ name }) =>
        account.open({ id: body.id, queue: name, tag: '', key, addedMs: beganMs }),
      );
    };

    await using client = setup.connect('web');
    const producer = client.databaseProducer({
      group,
      store: ofProcess(store, fate, () => application.sleep(random.between(0, 300))),
      // The deserted key stays held up, so its calls wait for all of this time.
      ...(key === DESERTED_GROUP && { deliveryTimeoutMs: 5_000 }),
      onError: () => {},
    });
    await producer.sendInTransaction({ topic: ORDERS, orderingKey: key, body }, work).catch((error: unknown) => {
      const code = error instanceof LedgerError ? error.code : '';
      // During an outage, the broker's check can come before the work.
      const isLate = code === 'DEADLINE_EXCEEDED' && application.wasDisturbedSince(beganMs);
      if (!isLate && !(code === 'OUTCOME_UNKNOWN' && fate !== 'lives')) throw error;
    });
    return copies;
  }

  async function startDesertedGroup(): Promise<void> {
    if (stuck.length === 0) return;
    account.update();
    assert.deepEqual(
      stuck.flatMap(({ runs }) => runs),
      [],
      'an event has overtaken the open transaction of its key',
    );
    for (const copy of stuck.splice(0)) copy.fate = 'finished';
    web.databaseProducer({ group: DESERTED_GROUP, store });
  }

  return {
    promise: "the events of a key have the order of the database's commits, although their producers die",
    where: ORDERS,
    pauseMs: 15_000,
    async round() {
      if (setup.flags.has(START_PRODUCERS)) await startDesertedGroup();

      const run = async (): Promise<void> => {
        for (let changes = random.between(1, 3); changes > 0; changes--) {
          const key = `subscriber-${random.between(1, SUBSCRIBERS)}`;
          const fate = random.chance(0.85) ? 'lives' : random.pick(['diesBeforeCommit', 'diesAfterCommit'] as const);
          await application.send(() => change(key, fate));
        }
      };
      await Promise.all(Array.from({ length: PROCESSES }, run));
    },
    /** Retention must copy the held messages, and each promotion must keep their line. */
    async throughout() {
      stuck.push(...(await change(DESERTED_GROUP, 'diesAfterCommit', DESERTED_GROUP)));
      const later = await Promise.all(Array.from({ length: PROCESSES }, () => change(DESERTED_GROUP, 'lives')));
      stuck.push(...later.flat());
      assert.equal(stuck.length, (1 + PROCESSES) * application.readers.length);

      // Nobody may wait for them yet.
      for (const copy of stuck) copy.fate = 'unstored';
      return startDesertedGroup;
    },
  };
}

/** The store as one process uses it. Once that has died, it reaches the database no more, and so reports nothing. */
function ofProcess(
  store: SqliteOutcomes<DatabaseSync>,
  fate: Fate,
  pause: () => Promise<void>,
): OutcomeStore<DatabaseSync> & { readonly isSynchronous: true } {
  const killed = (): Promise<never> => Promise.reject(new Error('killed'));
  return {
    isSynchronous: true,
    async commit(msgId, work, ahead) {
      await pause();
      const isCommitted = await store.commit(msgId, work, ahead);
      await pause();
      return fate === 'lives' ? isCommitted : killed();
    },
    decide: (msgId) => (fate === 'lives' ? store.decide(msgId) : killed()),
    passes: (msgId) => store.passes(msgId),
    prune: (olderThanMs, limit) => store.prune(olderThanMs, limit),
  };
}
