import { describe, expect, test } from 'vitest';
import type { Clock } from '../../../src/io/clock.ts';
import { LogClock } from '../../../src/replica/log-clock.ts';

const HOUR_MS = 3_600_000;

function handClock(wallMs: number): Clock & { advance(ms: number): void; jump(ms: number): void } {
  let wall = wallMs;
  let monotonic = 500;
  return {
    wallMs: () => wall,
    monotonicMs: () => monotonic,
    setTimer: () => ({}),
    clearTimer: () => {},
    defer: () => {},
    advance(ms) {
      wall += ms;
      monotonic += ms;
    },
    jump(ms) {
      wall += ms;
    },
  };
}

describe('log time', () => {
  test("at election it is the median of the replicas' clocks: one that is an hour off moves nothing", () => {
    const clock = handClock(10_000_000 + 3_600_000);
    const log = new LogClock(clock);
    log.heard(2, 10_000_000);
    log.heard(3, 10_000_100);
    log.lead(0);
    expect(log.nowMs()).toBe(10_000_100);
    expect(log.skewMs()).toBe(3_599_900);
  });

  // Each of them took the other's clock for the median and its own for wrong, and they passed the leadership back and
  // forth for ever.
  test('of two replicas whose clocks run slow alike, neither finds its own behind; one that is behind by the newest message does', () => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    for (let i = 0; i < 48; i++) {
      clock.advance(100);
      clock.jump(-20);
      log.heard(2, clock.wallMs());
      log.heard(3, clock.wallMs() + HOUR_MS);
    }
    expect(log.skewMs()).toBe(0);
    clock.jump(-2_000);
    expect(log.skewMs()).toBe(-2_000);
  });

  // The mean of both clocks would move log time by half an hour, and deliver all messages due in that time at once.
  test('of two clocks that differ log time goes by the lower one: nothing is early', () => {
    const log = new LogClock(handClock(10_000_000));
    log.heard(2, 13_600_000);
    log.lead(0);
    expect(log.nowMs()).toBe(10_000_000);
    const ahead = new LogClock(handClock(13_600_000));
    ahead.heard(2, 10_000_000);
    ahead.lead(0);
    expect(ahead.nowMs()).toBe(10_000_000);
    expect(ahead.skewMs()).toBe(1_800_000);
  });

  test('it never goes back behind the last entry, nor while leading', () => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    log.lead(20_000_000);
    const first = log.nowMs();
    expect(first).toBe(20_000_000);
    clock.advance(1_000);
    clock.jump(-5_000_000);
    expect(log.nowMs()).toBeGreaterThanOrEqual(first);
  });

  test('it never goes back between readings that are fractions of a millisecond apart', () => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    log.lead(20_000_000);
    const times = Array.from({ length: 1_000 }, () => {
      clock.advance(0.3);
      return log.nowMs();
    });
    expect(times).toEqual(times.toSorted((a, b) => a - b));
    // Half speed, because the clocks are behind.
    expect(Math.abs((times.at(-1) as number) - 20_000_150)).toBeLessThanOrEqual(1);
  });

  test('a jump of the own clock is slewed, at most 5 % of the elapsed time', () => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    log.lead(0);
    clock.advance(1_000);
    clock.jump(3_600_000);
    expect(log.nowMs()).toBe(10_001_050);
  });

  test('clocks not heard for ten seconds do not count', () => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    log.heard(2, 50_000_000);
    log.heard(3, 50_000_000);
    clock.advance(10_001);
    expect(log.medianMs()).toBe(10_010_001);
  });

  test("a majority's clocks are set forwards by hours: log time follows within seconds, in one step", () => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    const pass = (seconds: number): void => {
      for (let i = 0; i < seconds; i++) {
        clock.advance(1_000);
        log.heard(2, clock.wallMs());
        log.heard(3, clock.wallMs() - 5);
        log.nowMs();
      }
    };
    log.lead(0);
    pass(10);
    clock.jump(8 * HOUR_MS);
    pass(3);
    // Log time does not follow yet, since the clock may soon be set back.
    expect(log.aheadMs()).toBeLessThan(-7 * HOUR_MS);
    pass(5);
    expect(Math.abs(log.aheadMs())).toBeLessThan(10);
    expect(Math.abs(log.nowMs() - clock.wallMs())).toBeLessThan(10);
  });

  test.each([
    ['until log time has followed, if all clocks jump', 8 * HOUR_MS, 5_500],
    ['until the peers are heard, if only the own clock jumps', 0, 1_000],
  ])('a step is pending %s', (_title, ofPeersMs, pendingMs) => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    for (const peer of [2, 3]) log.heard(peer, clock.wallMs());
    log.lead(0);
    expect(log.isStepPending()).toBe(false);

    clock.jump(8 * HOUR_MS);
    let passedMs = 0;
    for (; log.isStepPending(); passedMs += 500) {
      clock.advance(500);
      for (const peer of [2, 3]) log.heard(peer, clock.wallMs() - 8 * HOUR_MS + ofPeersMs);
    }

    expect(passedMs).toBe(pendingMs);
    expect(log.aheadMs()).toBe(0);
  });

  test("a majority's clocks are set back: log time goes on at half speed until they have caught up, and says by how much it is ahead", () => {
    const clock = handClock(10 * HOUR_MS);
    const log = new LogClock(clock);
    log.lead(0);
    clock.jump(-600_000);
    const from = log.nowMs();
    clock.advance(100_000);
    expect(log.nowMs() - from).toBe(50_000);
    expect(log.aheadMs()).toBe(550_000);
    for (let i = 0; i < 1_100; i++) {
      clock.advance(1_000);
      log.nowMs();
    }
    expect(log.aheadMs()).toBeLessThan(1_000);
    expect(log.nowMs()).toBeGreaterThanOrEqual(clock.wallMs());
  });

  test('clocks that are set back while the leader is frozen cost log time no more than that difference', () => {
    const clock = handClock(10 * HOUR_MS);
    const log = new LogClock(clock);
    log.lead(0);
    clock.jump(-2_000);
    clock.advance(HOUR_MS);
    expect(log.nowMs()).toBe(clock.wallMs());
  });

  test('two clocks that disagree move nothing while a leader leads', () => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    log.heard(2, 10_000_000);
    log.heard(3, 10_000_000);
    log.lead(0);
    for (let i = 0; i < 60; i++) {
      clock.advance(1_000);
      log.heard(2, clock.wallMs() - HOUR_MS);
      log.nowMs();
    }
    expect(log.nowMs()).toBe(clock.wallMs());
    expect(log.aheadMs()).toBe(0);
  });

  test('words of a peer that were on their way for longer do not set its clock back', () => {
    const clock = handClock(10_000_000);
    const log = new LogClock(clock);
    log.heard(2, 10_000_000);
    for (let i = 0; i < 40; i++) {
      clock.advance(100);
      log.heard(2, clock.wallMs() - (i % 10 === 0 ? 0 : 900));
    }
    expect(log.peerSkewMs(2)).toBe(0);
  });
});
