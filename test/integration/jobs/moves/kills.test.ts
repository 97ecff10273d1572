import { expect, test } from 'vitest';
import { Op } from '../../../../src/protocol/operations.ts';
import { seedsOr } from '../../../tools/seeds/chosen.ts';
import { DAY_MS, GROUPS, inLab, type Lab, range, unique } from './lab.ts';

const STEPS: readonly number[] = [
  Op.topicPut,
  Op.topicSeal,
  Op.moveExpect,
  Op.moveJobsOut,
  Op.moveJobsIn,
  Op.moveKeysOut,
  Op.moveKeysIn,
];
const KEYS = 150;
const LONGEST_DELAY_MS = 40_000;

const byText = (a: string, b: string) => a.localeCompare(b);
const below = (lab: Lab, count: number) => lab.options.io.random.u32() % count;

/** Moves the queue five times. The command dies between its steps, and brokers within them. */
async function moveAround(lab: Lab) {
  const down = new Set<string>();
  let faults = 0;
  const restart = async (brokerName: string) => {
    down.add(brokerName);
    await lab.sleep(below(lab, 8));
    lab.kill(brokerName, below(lab, 4) === 0 ? 'power' : 'kill');
    await lab.sleep(200);
    lab.start(brokerName);
    down.delete(brokerName);
  };

  for (const round of range(5)) {
    const dies = (op: number, _: object, brokerName: string) => {
      if (!STEPS.includes(op) || faults >= 3 * (round + 1) || below(lab, op === Op.topicPut ? 30 : 6) !== 0)
        return false;
      faults++;
      if (below(lab, 2) === 0 || down.size > 0) return true;
      void restart(brokerName);
      return false;
    };
    // A repetition may name another group.
    const attempt = () => lab.mortal(dies).move('q', GROUPS[below(lab, 3)] as string);
    await lab.until(() => attempt().then(Boolean, () => false));
    await lab.sleep(below(lab, 2_000));
  }
  expect(faults).toBeGreaterThan(0);
}

test.each(seedsOr([1, 2, 12, 13]))(
  'seed %i: each key has one job, which is stored once unless it was removed',
  (seed) =>
    inLab(async (lab) => {
      const queue = lab.app.jobs('q', { producer: { deliveryTimeoutMs: 120_000 } });
      const holders = new Map<number, string>();
      const add = async (key: number) => {
        const dedup = key % 2 === 0 ? unique(`k${key}`) : { dedupKey: `k${key}`, dedupWindowMs: DAY_MS };
        const { msgId } = await queue.add(Buffer.alloc(8_000), {
          ...dedup,
          ...(key % 5 > 0 && { delayMs: 1 + below(lab, LONGEST_DELAY_MS) }),
        });
        expect(msgId).toBe(holders.get(key) ?? msgId);
        holders.set(key, msgId);
      };
      await Promise.all(range(KEYS).map(add));
      const doomed = await queue.addMany(range(100).map(() => ({ body: 'x', delayMs: DAY_MS })));
      const early = await queue.addMany(range(100).map(() => ({ body: 'x', delayMs: DAY_MS })));
      const earlyIds = early.map(({ msgId }) => msgId);

      let isMoving = true;
      const repeat = async (action: () => Promise<unknown>, hasMore: () => boolean, pauseMs: number) => {
        for (; hasMore(); await lab.sleep(isMoving ? below(lab, pauseMs) : 0)) await action();
      };
      const settle = (jobs: typeof early, call: 'remove' | 'runNow') => {
        let isInDoubt = false;
        const next = async () => {
          const answer = await queue[call](jobs[0]?.msgId as string).catch(() => null);
          if (answer !== null) expect([call, jobs.shift()?.msgId, answer || isInDoubt]).toContain(true);
          isInDoubt = answer === null;
        };
        return repeat(next, () => jobs.length > 0, 300);
      };
      const addAny = () => add(below(lab, 2 * KEYS));
      const moving = moveAround(lab).finally(() => {
        isMoving = false;
      });
      await Promise.all([
        moving,
        settle(doomed, 'remove'),
        settle(early, 'runNow'),
        ...range(2).map(() => repeat(addAny, () => isMoving, 100)),
      ]);
      await lab.sleep(LONGEST_DELAY_MS + 5_000);

      const runs: string[] = [];
      await queue.work(({ msgId }) => void runs.push(msgId));
      await queue.idle();
      expect(runs.sort(byText)).toEqual([...holders.values(), ...earlyIds].sort(byText));
      expect(await lab.delayed()).toEqual([0, 0, 0]);
    }, seed),
);
