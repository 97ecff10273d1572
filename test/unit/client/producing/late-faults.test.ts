import { describe, expect, test } from 'vitest';
import { BatchReader } from '../../../../src/protocol/record-batch-reader.ts';
import { ScriptedGroup } from '../../../tools/support/scripted-broker.ts';

/** A body, and a function that makes it unreadable, as postMessage() with a transfer list does. */
function transferable(): { body: Uint8Array; transfer(): void } {
  const body = Uint8Array.from(Buffer.from('b'));
  return { body, transfer: () => void body.buffer.transfer() };
}

const outcomeOf = (sent: Promise<unknown>): Promise<string> => sent.then(() => 'stored', String);

describe('input of a send that turns bad after the call', () => {
  test('a body that is transferred after the call is stored, and one that was transferred before is refused', async () => {
    const group = new ScriptedGroup();
    const producer = group.client().producer();
    const { body, transfer } = transferable();
    const outcomes = ['a', body].map((each) => outcomeOf(producer.send({ topic: 't', body: each })));
    transfer();
    outcomes.push(...[body, 'd'].map((each) => outcomeOf(producer.send({ topic: 't', body: each }))));
    await group.clock.run(100);

    const refused = expect.stringMatching(/BAD_REQUEST: .*detached/);
    expect(await Promise.all(outcomes)).toEqual(['stored', 'stored', refused, 'stored']);
    expect([group.bodies(), producer.bufferedBytes]).toEqual([['a', 'b', 'd'], 0]);
  });

  test('a message has the keys that its list had at the call', async () => {
    const group = new ScriptedGroup();
    const keys = ['first'];
    void group.client().producer().send({ topic: 't', body: 'a', keys });
    keys[0] = 'k'.repeat(70_000);
    await group.clock.run(100);
    const stored = (group.stored.get(0) ?? []).map(({ bytes }) => new BatchReader(bytes, 0).properties(0).get('KEYS'));
    expect(stored).toEqual(['first']);
  });

  test('anything that a selector throws when the route arrives rejects the send, and is its cause', async () => {
    const group = new ScriptedGroup();
    const thrown: unknown = Object.create(null);
    const messageQueueSelector = (): never => {
      throw thrown;
    };
    const sent = group.client().producer({ messageQueueSelector }).send({ topic: 't', body: 'a' });
    const outcome = sent.catch((error: unknown) => error);
    await group.clock.run(100);
    expect(await outcome).toMatchObject({ code: 'BAD_REQUEST', cause: thrown });
  });
});
