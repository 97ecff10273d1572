import { describe, expect, test } from 'vitest';
import { ERRORS } from '../../../src/protocol/errors.ts';
import { encodePush } from '../../../src/protocol/frame.ts';
import { PushKind } from '../../../src/protocol/operations.ts';
import { ScriptedGroup } from '../../tools/support/scripted-broker.ts';

const CAUSE = 'the limit is 7: raise it';

async function failure(group: ScriptedGroup, work: Promise<unknown>): Promise<string> {
  const message = work.then(String, (error: Error) => error.message);
  await group.clock.run(60_000);
  return message;
}

describe('the cause of a refusal reaches the caller', () => {
  test.each(['NO_PERMISSION', 'TOO_MANY', 'QUOTA_EXCEEDED', 'MESSAGE_TOO_LARGE', 'BUSY'] as const)(
    'of a send refused with %s',
    async (code) => {
      const group = new ScriptedGroup();
      group.script = () => code;
      group.cause = CAUSE;
      const producer = group.client().producer({ deliveryTimeoutMs: 2_000 });
      expect(await failure(group, producer.send({ topic: 't', body: 'm' }))).toMatch(
        new RegExp(`${code}: .*${CAUSE}$`),
      );
    },
  );

  test('a broker of an earlier release gives none, so the code explains itself', async () => {
    const group = new ScriptedGroup();
    group.script = () => 'NO_PERMISSION';
    expect(await failure(group, group.client().producer().send({ topic: 't', body: 'm' }))).toContain(
      ERRORS.NO_PERMISSION.text,
    );
  });

  test('of an offset', async () => {
    const group = new ScriptedGroup();
    group.refuseCommits = 'NOT_OWNER';
    group.cause = CAUSE;
    const committed = group.client().pullConsumer().commit('g', { topic: 't', brokerName: 'g', queueId: 0 }, 1);
    expect(await failure(group, committed)).toBe(`NOT_OWNER: cannot commit offset 1: ${CAUSE}`);
  });

  test('of a request whose last attempt got no answer in time', async () => {
    const group = new ScriptedGroup();
    group.refuseCommands = 'TOO_MANY';
    group.clock.setTimer(500, () => {
      group.frozen = 1;
    });
    const committed = group
      .client({ requestTimeoutMs: 2_000 })
      .pullConsumer()
      .commit('g', { topic: 't', brokerName: 'g', queueId: 0 }, 1);
    expect(await failure(group, committed)).toMatch(/^DEADLINE_EXCEEDED: .*before that: TOO_MANY/);
  });

  test('of a connection', async () => {
    const group = new ScriptedGroup();
    group.net.listen('ws://a:1', (connection) => ({
      onFrame: () => {
        connection.send(encodePush(PushKind.goAway, { error: ERRORS.TOO_MANY.number, detail: CAUSE }));
        connection.close();
      },
      onClose: () => undefined,
    }));
    expect(await failure(group, group.client().connect())).toContain(`TOO_MANY: ${CAUSE}`);
  });
});
