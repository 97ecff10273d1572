import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Command, encodeCommand } from '../../../../../../src/broker/state/commands.ts';
import { type BrokerConfig, resolveConfig } from '../../../../../../src/config.ts';
import { Op } from '../../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { brokerSettings } from '../../../../../../src/server/broker-settings.ts';
import { BrokerHarness, makeBatch } from '../../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../../tools/support/topic-requests.ts';
import { DAY, SEGMENT } from './small-disks.ts';

const JOBS = 3;

function run({ replica }: BrokerHarness, command: Command): void {
  replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
  replica.settle();
}

/**
 * A group with a week-old backlog and no policy, like one that was formed below feature level 9. A restore, a promotion
 * and an upgrade all give such a log to a new leader.
 */
function withoutPolicy(flags: Partial<BrokerConfig> = {}): BrokerHarness {
  const disks = {} as Parameters<typeof brokerSettings>[1];
  const { settings = {} } = brokerSettings(resolveConfig({ flags }), disks);
  const broker = new BrokerHarness({}, SEGMENT, settings);
  broker.replica.leadReady();
  broker.replica.settle();
  const session = broker.session();
  for (const topic of ['jobs', 'clicks']) broker.ask(session, Op.topicPut, newTopic(broker, topic));

  run(broker, { type: 'setSetting', name: 'backlogPolicy', value: 0 });
  run(broker, { type: 'groupResetOffset', group: 'g', topicId: 1, queueId: 0, offset: 0 });
  for (let job = 0; job < JOBS; job++) broker.sent(session, 'jobs', 0, makeBatch({ idLow: job }));
  for (let click = 0; click < 16; click++) broker.sent(session, 'clicks', 0, makeBatch({ bodyBytes: 14_000 }));
  broker.replica.passTime(7 * DAY);
  return broker;
}

function electAgain({ replica }: BrokerHarness): void {
  replica.follow(2);
  replica.leadReady(3);
}

async function checkRetention({ clock, machine, replica }: BrokerHarness): Promise<object> {
  // The first check comes before the new leader's settings are applied.
  for (let check = 0; check < 2; check++) {
    clock.advance(10_000);
    for (let turn = 0; turn < 60; turn++) {
      await nextTurn();
      clock.runDeferred();
      replica.settle();
    }
  }

  const dropped = machine.drops.all().reduce((sum, { messages }) => sum + messages, 0);
  return { policy: machine.backlogPolicies.general, isTrimmed: machine.startPosition() > 0, dropped };
}

test.each([
  [{}, 'keep', 0],
  [{ backlogPolicy: 'drop' }, 'drop', JOBS],
] as const)('with the settings %j, a new leader writes the policy %s to the log', async (flags, policy, dropped) => {
  const broker = withoutPolicy(flags);
  electAgain(broker);
  expect(await checkRetention(broker)).toEqual({ policy, isTrimmed: true, dropped });
});

test("an operator's policy for all topics stays", async () => {
  const broker = withoutPolicy();
  run(broker, { type: 'backlogPolicySet', topic: '*', policy: 'drop' });
  electAgain(broker);
  expect(await checkRetention(broker)).toEqual({ policy: 'drop', isTrimmed: true, dropped: JOBS });
});

test('retention deletes nothing until a policy is applied', async () => {
  const broker = withoutPolicy();
  expect(await checkRetention(broker)).toEqual({ policy: null, isTrimmed: false, dropped: 0 });
});
