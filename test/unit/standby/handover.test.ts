import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { EncryptedStore } from '../../../src/archive/encrypted-store.ts';
import { parseKeys } from '../../../src/archive/keys.ts';
import type { Clock } from '../../../src/io/clock.ts';
import { NodeRandom } from '../../../src/io/node/random.ts';
import {
  dutyOf,
  type Handovers,
  NO_HANDOVERS,
  recordOf,
  type Standing,
  type Takeover,
  withClaim,
  withoutStop,
  withRejoin,
  withStop,
  withTakeovers,
} from '../../../src/standby/handover.ts';
import { Register } from '../../../src/standby/register.ts';
import { MemoryStore } from '../../tools/support/memory-store.ts';

const TAKEOVER = {
  history: 'h',
  point: { lastIndex: 1, lastChecksum: 1, endPosition: 1, logTimeMs: 1 },
  isComplete: true,
} as Takeover;
const TAKEOVERS = new Map([['a', { ...TAKEOVER, term: 1, epoch: 1, isSuspended: false, members: [] }]]);
const EAST: Standing = { site: 'east', brokerName: 'a', formation: 'first', generation: 0, supersededBy: 0 };
const stop = (now: Handovers, from = 'east') => withStop(now, from, ['a'], 0, false) ?? expect.unreachable();
const stopped = stop(NO_HANDOVERS);
const promoted = withTakeovers(stopped, 'west', 1, TAKEOVERS) ?? expect.unreachable();

describe('the register', () => {
  test('a stop ends in a takeover or is cancelled, never both', () => {
    expect(withoutStop(promoted, 1)).toBeNull();
    expect(withTakeovers(withoutStop(stopped, 1) as Handovers, 'west', 1, TAKEOVERS)).toBeNull();
    expect(withTakeovers(stop(stopped), 'west', 1, TAKEOVERS)).toBeNull();
  });

  test('only the site that serves can be stopped or followed', () => {
    expect(withStop(promoted, 'east', ['a'], 0, false)).toBeNull();
    expect(withRejoin(promoted, 'east', new Map([['a', []]]))).toBeNull();
  });

  test('a stop after the loss of the register has a number above the generation of the logs', () => {
    const now = withStop(NO_HANDOVERS, 'east', ['a'], 7, true) as Handovers;
    const after = withTakeovers(now, 'west', 8, TAKEOVERS) as Handovers;
    expect(dutyOf(after, { ...EAST, generation: 7 })).toEqual({ kind: 'stop', handover: 8 });
  });

  test('a claim keeps its formation from rejoining', () => {
    const retired = withRejoin(promoted, 'west', new Map([['a', ['first']]])) as Handovers;
    expect(dutyOf(retired, { ...EAST, supersededBy: 1 }).kind).toBe('rejoin');
    const resumed = { ...EAST, generation: 2 };
    expect(dutyOf(retired, resumed).kind).toBe('claim');
    expect(dutyOf(withClaim(retired, resumed) as Handovers, resumed).kind).toBe('serve');
  });

  test('a former line of the site that serves is stopped, too', () => {
    const back = withTakeovers(stop(promoted, 'west'), 'east', 2, TAKEOVERS) as Handovers;
    expect(dutyOf(back, EAST)).toEqual({ kind: 'stop', handover: 2 });
    expect(dutyOf(back, { ...EAST, formation: 'third', generation: 2 }).kind).toBe('serve');
  });

  test('no outdated value makes a leader serve that a takeover relies on', async () => {
    const step = fc.tuple(fc.constantFrom('stop', 'cancel', 'takeOver', 'look'), fc.nat());
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
        const values = [NO_HANDOVERS];
        let own = EAST;
        for (const [kind, choice] of steps) {
          const now = values.at(-1) as Handovers;
          const handover = recordOf(now, 'a')?.stop?.handover ?? -1;
          if (kind === 'stop') values.push(withStop(now, 'east', ['a'], 0, false) ?? now);
          if (kind === 'cancel') values.push(withoutStop(now, handover) ?? now);
          if (kind === 'takeOver' && own.supersededBy === handover)
            values.push(withTakeovers(now, 'west', handover, TAKEOVERS) ?? now);
          const duty = dutyOf(values[choice % values.length] as Handovers, own);
          if (duty.kind === 'stop') own = { ...own, supersededBy: duty.handover };
          if (duty.kind === 'reinstate') own = { ...own, supersededBy: 0 };
          if (recordOf(values.at(-1) as Handovers, 'a')?.site === 'west') expect(own.supersededBy).toBeGreaterThan(0);
        }
      }),
      { numRuns: 500 },
    );
  });
});

describe('the register in a store', () => {
  const NAMES = { clusterId: 'west', standbyOf: 'east' };
  function setUp(key = 'the-key-of-this-test-is-long-enough') {
    const time = { ms: 0 };
    const clock = { monotonicMs: () => time.ms, wallMs: () => time.ms } as Clock;
    const store = new MemoryStore();
    const open = (secret = key) =>
      new Register(new EncryptedStore(store, parseKeys(Buffer.from(secret), 'keys'), new NodeRandom()), clock, NAMES);
    return { time, store, open };
  }
  const count = (now: Handovers): Handovers => ({ ...now, lastNumber: now.lastNumber + 1 });

  test('concurrent changes are each decided on the one before', async () => {
    const { open } = setUp();
    await Promise.all(Array.from({ length: 5 }, () => open().change(count)));
    expect((await open().read()).lastNumber).toBe(5);
  });

  test('a reader notices within a minute that the register has begun again', async () => {
    const { open, store, time } = setUp();
    const reader = open();
    for (const _ of [1, 2, 3]) await reader.change(count);
    store.objects.clear();
    await open().change(() => stopped);
    time.ms += 60_000;
    expect(await reader.read()).toEqual(stopped);
  });

  test('a value that was written without the key is refused', async () => {
    const { open } = setUp();
    await open('another-key-that-is-also-long-enough').change(() => promoted);
    await expect(open().read()).rejects.toThrow('is encrypted with another key');
  });
});
