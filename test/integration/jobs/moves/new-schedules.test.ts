import { expect, test } from 'vitest';
import { type GroupPort, groupsOf } from '../../../../src/client/admin/every-group.ts';
import { ScheduleAdmin } from '../../../../src/client/admin/schedules.ts';
import { topicsOf } from '../../../../src/client/admin/topics/topic-admin.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { DAY_MS, GROUPS, inLab, type Lab, range } from './lab.ts';

/** The growth of the topic gives some of them another home. */
const NAMES = range(24).map((i) => `report-${10 + i}`);
const DEFINITION = { everyMs: DAY_MS, message: { topic: 's', body: 'go' } };

const setAll = (admin: ScheduleAdmin) => Promise.all(NAMES.map((name) => admin.set(name, DEFINITION)));

/** A client that finds no schedules in the topic `s`, and is slow to create them. @returns lets it go on */
async function slowClient({ port, sleep }: Lab): Promise<() => Promise<unknown>> {
  const gate = Promise.withResolvers<void>();
  const askLeader: GroupPort['askLeader'] = async (brokerName, op, ...rest) => {
    if (op === Op.scheduleSet) await gate.promise;
    return port.askLeader(brokerName, op, ...rest);
  };
  const done = setAll(new ScheduleAdmin({ ...port, askLeader }, 15_000));
  await sleep(1_000);

  return () => {
    gate.resolve();
    return done;
  };
}

async function expectEachOnce({ port }: Lab): Promise<string[]> {
  const { schedules } = await new ScheduleAdmin(port, 15_000).list({});
  expect(schedules.map(({ name }) => name)).toEqual(NAMES);
  return schedules.map(({ brokerName }) => brokerName);
}

test('two clients create a schedule once, although its topic changes between them', () =>
  inLab(async (lab) => {
    await lab.app.admin().createTopic('s', { queues: 2 }, ['a', 'b']);
    const goOn = await slowClient(lab);
    await lab.app.admin().updateTopic('s', { queues: 2 }, GROUPS);
    await setAll(new ScheduleAdmin(lab.port, 15_000));
    await goOn();

    expect(await expectEachOnce(lab)).toContain('c');
  }));

test('they also do while a broker group has missed the change', () =>
  inLab(async (lab) => {
    const { links, sleep } = lab;
    let slow: ReturnType<typeof slowClient> | undefined;
    const missesB: GroupPort['askLeader'] = async (brokerName, op, body, ...rest) => {
      // Version 2 has prepared the new queues, and version 3 opens them.
      if (op === Op.topicSeal) {
        slow ??= slowClient(lab);
        await slow;
      }
      if (op === Op.topicPut && 'version' in body && body.version === 3) {
        for (const other of ['a', 'c']) links.set(other, 'b', { cut: true });
        if (brokerName === 'b') throw new LedgerError('CLOSED');
      }
      return lab.port.askLeader(brokerName, op, body, ...rest);
    };
    await lab.app.admin().createTopic('s', { queues: 2 }, ['a', 'b']);
    const core = openCore(lab.options, 'test');
    await topicsOf(core, { ...groupsOf(core), askLeader: missesB })
      .update('s', { queues: 2 }, GROUPS)
      .catch(() => undefined);
    const records = await lab.topics.describe(['s']);
    expect(Object.fromEntries(records.map(({ describedBy, version }) => [describedBy, version]))).toEqual({
      a: 3,
      b: 2,
      c: 3,
    });

    const second = setAll(new ScheduleAdmin(lab.port, 15_000));
    await sleep(1_000);
    const first = slow?.then((goOn) => goOn());
    await sleep(1_000);
    links.heal();
    await Promise.all([first, second]);

    expect(await expectEachOnce(lab)).toContain('c');
  }));
