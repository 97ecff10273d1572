import * as fc from 'fast-check';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Link } from '../../../../src/client/connections/link.ts';
import type { ProducerOptions } from '../../../../src/client/options.ts';
import type { Producer } from '../../../../src/client/producing/producer.ts';
import type { LedgerError } from '../../../../src/protocol/errors.ts';
import { ScriptedGroup, type SentBatch, type Verdict } from '../../../tools/support/scripted-broker.ts';

const LIMIT = 100;
/** Verdict of a broker with a lower limit than the client's: it rejects the whole batch for one large message. */
const refusesLarge = ({ bodies }: SentBatch): Verdict =>
  bodies.some(({ length }) => length > LIMIT) ? 'MESSAGE_TOO_LARGE' : null;
const large = (name: string): string => name.padEnd(LIMIT + 1, '.');

async function connected(options: ProducerOptions = {}): Promise<{ group: ScriptedGroup; producer: Producer }> {
  const group = new ScriptedGroup();
  const producer = group.client().producer(options);
  const warm = producer.send({ topic: 't', body: 'warm' });
  await group.clock.run(100);
  await warm;
  group.sent.length = 0;
  group.script = refusesLarge;
  return { group, producer };
}

/** Outcomes by body: the offset, or the code. */
function sendAll(
  producer: Producer,
  bodies: readonly string[],
  outcomes = new Map<string, number | string | null>(),
): typeof outcomes {
  for (const body of bodies)
    producer.send({ topic: 't', body }).then(
      ({ offset }) => outcomes.set(body, offset),
      ({ code }: LedgerError) => outcomes.set(body, code),
    );
  return outcomes;
}

describe('a message that is too large for the broker', () => {
  test('is refused alone: those that were gathered with it are stored in their order', async () => {
    const { group, producer } = await connected();
    const bodies = ['a', 'b', large('c'), 'd', large('e'), large('f'), 'g'];
    const outcomes = sendAll(producer, bodies);
    await group.clock.run(1_000);
    expect(group.sent[0]?.bodies).toEqual(bodies);
    expect(group.bodies()).toEqual(['warm', 'a', 'b', 'd', 'g']);
    const refused = 'MESSAGE_TOO_LARGE';
    expect(bodies.map((body) => outcomes.get(body))).toEqual([1, 2, refused, 3, refused, refused, 4]);
    expect(producer.bufferedBytes).toBe(0);
  });

  test('what was sent behind it before its refusal stays behind it', async () => {
    const { group, producer } = await connected();
    const outcomes = new Map<string, number | string | null>();
    const turns = [['a'], ['b', large('c'), 'd'], ['e'], ['f', large('g')], ['h']];
    // In flight together: each turn's batch leaves before the first is answered.
    for (const turn of turns) {
      sendAll(producer, turn, outcomes);
      await group.clock.run(0.1);
    }
    await group.clock.run(1_000);
    expect(group.sent.slice(0, 5).map(({ bodies }) => bodies)).toEqual(turns);
    expect(group.bodies()).toEqual(['warm', 'a', 'b', 'd', 'e', 'f', 'h']);
    expect([...outcomes].filter(([, outcome]) => outcome === 'MESSAGE_TOO_LARGE').map(([body]) => body)).toEqual([
      large('c'),
      large('g'),
    ]);
  });

  test("a batch above the broker's limit is sent as several that are not", async () => {
    const { group, producer } = await connected({ maxBatchBytes: 4 * 1024 * 1024 });
    group.maxBatchBytes = 400 * 1024;
    group.net.reset('ws://a:1');
    await group.clock.run(1_000);
    group.script = ({ sizeBytes }) => (sizeBytes > group.maxBatchBytes ? 'MESSAGE_TOO_LARGE' : null);
    const bodies = Array.from({ length: 250 }, (_, i) => String(i).padEnd(4_096, '.'));
    const outcomes = sendAll(producer, bodies);
    await group.clock.run(1_000);
    expect(bodies.map((body) => outcomes.get(body))).toEqual(bodies.map((_, i) => i + 1));
    expect(group.sent.map(({ bodies: { length } }) => length)).toEqual([250, 99, 99, 52]);
    // One-way sends do not report errors.
    for (const body of bodies) producer.sendOneWay({ topic: 't', body });
    await group.clock.run(1_000);
    expect(group.bodies()).toEqual(['warm', ...bodies, ...bodies]);
    expect(producer.bufferedBytes).toBe(0);
  });

  test('a one-way send behind the parts of a split batch keeps the bytes of its call', async () => {
    const { group, producer } = await connected({ maxBatchBytes: 4 * 1024 * 1024 });
    group.maxBatchBytes = 400 * 1024;
    group.script = () => null;
    group.net.reset('ws://a:1');
    await group.clock.run(1_000);

    // The socket is full as soon as the batch is split, so its parts wait.
    const socketBytes = vi.spyOn(Link.prototype, 'bufferedBytes', 'get');
    onTestFinished(() => socketBytes.mockRestore());
    socketBytes.mockReturnValueOnce(0).mockReturnValue(Number.POSITIVE_INFINITY);
    for (let n = 0; n < 250; n++) producer.sendOneWay({ topic: 't', body: '.'.repeat(4_096) });
    await group.clock.run(1);

    const body = Buffer.from('sent');
    producer.sendOneWay({ topic: 't', body });
    body.write('next');
    socketBytes.mockRestore();
    await group.clock.run(1_000);
    expect(group.bodies().at(-1)).toBe('sent');
  });

  test('whatever is lost meanwhile, nothing is stored twice or out of order, and only what is too large is refused', async () => {
    const verdicts = fc.constantFrom<Verdict>(
      null,
      null,
      null,
      null,
      'swallow',
      'storeAndSwallow',
      'BUSY',
      'DISK_FULL',
    );
    const turn = fc.array(fc.constantFrom('small', 'small', 'small', 'large'), { minLength: 1, maxLength: 6 });
    await fc.assert(
      fc.property(
        fc.array(turn, { minLength: 1, maxLength: 12 }),
        fc.array(verdicts, { maxLength: 30 }),
        async (turns, given) => {
          const { group, producer } = await connected();
          const script = [...given];
          let isLossy = false;
          group.script = (batch) => {
            // A batch that is stored without a response may be large, as if the previous leader accepted larger ones.
            const verdict = script.shift() ?? refusesLarge(batch);
            const isLost = verdict === 'swallow' || verdict === 'storeAndSwallow';
            if (isLost) group.clock.setTimer(300, () => group.resetConnections());
            isLossy ||= isLost;
            return verdict;
          };
          const outcomes = new Map<string, number | string | null>();
          const bodies: string[] = [];
          for (const sizes of turns) {
            const names = sizes.map((size, i) => {
              const name = String(bodies.length + i).padStart(4, '0');
              return size === 'large' ? large(name) : name;
            });
            bodies.push(...names);
            sendAll(producer, names, outcomes);
            await group.clock.run(0.2);
          }
          await group.clock.run(30_000);
          const stored = group.bodies().slice(1);
          expect(stored).toEqual([...new Set(stored)].sort());
          expect(outcomes.size).toBe(bodies.length);
          for (const [body, outcome] of outcomes) {
            if (typeof outcome === 'number') expect(stored[outcome - 1]).toBe(body);
            else if (body.length > LIMIT) expect(['MESSAGE_TOO_LARGE', 'OUTCOME_UNKNOWN']).toContain(outcome);
            else expect([outcome, isLossy]).toEqual(['OUTCOME_UNKNOWN', true]);
          }
        },
      ),
      { numRuns: 100 },
    );
  }, 60_000);
});
