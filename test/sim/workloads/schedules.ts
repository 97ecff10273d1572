import type { Admin, CronTimes, IntervalTimes, ScheduledMessage, ScheduleOptions } from '../../../src/index.ts';
import type { Io } from '../../../src/io/io.ts';
import type { Stage } from '../actors.ts';
import { Occurrences, readOccurrences, STEADY, STEADY_MS, TOGGLED } from '../checkers/occurrences.ts';
import { Violation } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { clientOf, insist, sleep, unlessLedgerError, type Workload } from './workload.ts';

const TOPIC = 'scheduled';
/** Two actors set these again and again. */
const FIXED: Readonly<Record<string, (CronTimes | IntervalTimes) & Pick<ScheduleOptions, 'missed'>>> = {
  [STEADY]: { everyMs: STEADY_MS, missed: 'all' },
  latest: { cron: '*/2 * * * * *', timeZone: 'Asia/Kathmandu' },
  punctual: { everyMs: 3_000, missed: 'skip' },
};

/**
 * Checks schedules from outside: their messages by Occurrences, pauses and removals here. In the end each has caught
 * up.
 */
class SchedulesReferee {
  readonly occurrences = new Occurrences();
  hasTopic = false;
  hasCaughtUp = false;
  /** A change without an answer may take effect at any later time, so no pause is certain after one. */
  openChanges = 0;
}

/** A message with a body that the checkers of every run accept. */
function newMessage(stage: Stage): ScheduledMessage {
  const life = stage.nextProducer();
  stage.referee.fabricated.sent(life, 0);
  return { topic: TOPIC, body: encodeBody(life, 0, 0, 0) };
}

async function set(io: Io, stage: Stage, referee: SchedulesReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const admin = clientOf(io, stage).admin();
  const messages = [newMessage(stage), newMessage(stage)];
  while (!referee.hasTopic) await sleep(io, 100);
  for (;;) {
    // A new body makes a new revision, which drops the messages in flight. The occurrences must not go with them.
    for (const [name, definition] of Object.entries(FIXED))
      await admin.setSchedule(name, { ...definition, message: prng.pick(messages) }).catch(unlessLedgerError);
    await sleep(io, prng.exponential(500));
  }
}

async function toggle(io: Io, stage: Stage, referee: SchedulesReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const admin = clientOf(io, stage).admin();
  if (!referee.hasTopic) await insist(io, () => admin.createTopic(TOPIC, { queues: 1 }));
  referee.hasTopic = true;
  const message = newMessage(stage);
  const round = async (): Promise<void> => {
    referee.openChanges++;
    await admin.setSchedule(TOGGLED, { everyMs: 1_000, message });
    await admin.resumeSchedule(TOPIC, TOGGLED);
    referee.openChanges--;
    await sleep(io, prng.exponential(2_000));
    await (prng.chance(0.3) ? admin.removeSchedule(TOPIC, TOGGLED) : pause(io, admin, prng, referee));
  };
  while (stage.open) {
    await round().catch(unlessLedgerError);
    await sleep(io, 200);
  }
  await new Promise<void>(() => {});
}

async function pause(io: Io, admin: Admin, prng: Prng, referee: SchedulesReferee): Promise<void> {
  const { lastDueAtMs } = await admin.pauseSchedule(TOPIC, TOGGLED);
  await sleep(io, prng.exponential(2_000));
  const later = await admin.runSchedule(TOPIC, TOGGLED);
  if (
    referee.openChanges === 0 &&
    later.state === 'paused' &&
    later.lastDueAtMs !== lastDueAtMs &&
    later.lastDueAtMs !== null
  )
    throw new Violation('not paused', `${TOGGLED} was paused after ${lastDueAtMs}, and stored ${later.lastDueAtMs}`);
}

async function read(io: Io, stage: Stage, referee: SchedulesReferee): Promise<void> {
  const client = clientOf(io, stage);
  const { occurrences } = referee;
  const round = async (): Promise<void> => {
    const isLast = !stage.open;
    const { schedules } = await client.admin().listSchedules(TOPIC);
    const fixed = schedules.filter(({ name }) => name !== TOGGLED);
    if (new Set(schedules.map(({ name }) => name)).size < schedules.length)
      throw new Violation('schedule twice', JSON.stringify(schedules));
    for (const brokerName of new Set(schedules.map((schedule) => schedule.brokerName))) {
      const page = await readOccurrences(
        client,
        { topic: TOPIC, brokerName, queueId: 0 },
        occurrences.offsetOf(brokerName),
      );
      for (const [kind, text] of occurrences.read(brokerName, page)) throw new Violation(kind, text);
    }
    const isRead = ({ name, lastDueAtMs, brokerName }: (typeof fixed)[number]): boolean =>
      (occurrences.lastDueOf(name) ?? 0) >= (lastDueAtMs ?? 0) ||
      !stage.retained({
        topic: TOPIC,
        brokerName,
        queueId: 0,
        offset: Math.max(0, occurrences.offsetOf(brokerName) - 1),
      });
    const haveCaughtUp =
      fixed.length === Object.keys(FIXED).length && fixed.every((each) => each.overdueMs < STEADY_MS && isRead(each));
    referee.hasCaughtUp ||= isLast && haveCaughtUp;
  };
  for (;;) {
    await sleep(io, 500);
    if (referee.hasTopic) await round().catch(unlessLedgerError);
  }
}

export function makeSchedules(): Workload {
  const referee = new SchedulesReferee();
  return {
    actors: [toggle, set, set, read].map((actor) => (io: Io, stage: Stage) => actor(io, stage, referee)),
    unfinished: () => (referee.hasCaughtUp ? null : 'a schedule is overdue, or its last message is in no queue'),
    judge: () => {},
  };
}
