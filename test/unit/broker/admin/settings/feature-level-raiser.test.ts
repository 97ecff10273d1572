import { describe, expect, test } from 'vitest';
import {
  LOWEST_SERVED_LEVEL,
  NEWEST_FEATURE_LEVEL,
} from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { BrokerHarness } from '../../../../tools/support/fake-broker.ts';

/** A ready leader whose group has a replica that has not announced its level. */
function atLowestLevel(): BrokerHarness {
  const harness = new BrokerHarness({}, undefined, {}, { newestFeatureLevel: NEWEST_FEATURE_LEVEL });
  harness.featureLevel.announcedLevel = () => 0;
  harness.replica.leadReady();
  return harness;
}

describe('raising the feature level', () => {
  test('the first leader of a new group raises it before anything else is proposed', () => {
    const harness = new BrokerHarness({}, undefined, { retentionMs: 5000 });
    harness.replica.lead(1);
    harness.replica.commit();
    expect(harness.machine.featureLevel).toBe(1);
    harness.replica.commit(2);
    expect(harness.machine.featureLevel).toBe(NEWEST_FEATURE_LEVEL);
    expect(harness.machine.setting('retentionMs')).not.toBe(5000);
    harness.replica.settle();
    expect(harness.machine.setting('retentionMs')).toBe(5000);
    expect(harness.events).toContain('feature level raised');
  });

  test.each([1, 6, 13])('a leader at the held level %i serves nobody until it has raised its group', (level) => {
    const harness = new BrokerHarness(
      {},
      undefined,
      {},
      { featureLevel: { announcedLevel: () => 0, autoRaise: false } },
    );
    const { replica, machine, broker } = harness;
    replica.lead(1);
    replica.propose(EntryType.command, 0, 0, 0, encodeCommand({ type: 'featureLevelRaise', level }));
    replica.commit();
    const session = harness.session();
    expect([machine.featureLevel, broker.ready, broker.isEstablished]).toEqual([level, false, false]);
    expect(session.answers.get(harness.request(session, Op.featureLevelRaise, { level: 0 }))).toBe('NOT_READY');

    replica.commit();
    expect([machine.featureLevel, broker.ready]).toEqual([LOWEST_SERVED_LEVEL, true]);
  });

  test('a refused raise is repeated', () => {
    const { replica, broker, clock } = new BrokerHarness();
    replica.lead(1);
    replica.refusal = 'tooManyUncommitted';
    replica.settle();
    expect(broker.ready).toBe(false);

    replica.refusal = null;
    clock.advance(1_000);
    replica.settle();
    expect(broker.ready).toBe(true);
  });

  test('a leader that is barred for another site raises too, so that it can take its group back', () => {
    const { replica, broker } = new BrokerHarness();
    broker.bar('another site serves');
    replica.leadReady();
    expect([broker.isEstablished, broker.ready]).toEqual([true, false]);
  });

  test('not while a member was not heard or knows less; as soon as the last one announces it', async () => {
    const harness = atLowestLevel();
    harness.broker.featureLevelAnnounced();
    harness.featureLevel.announcedLevel = () => LOWEST_SERVED_LEVEL;
    harness.broker.featureLevelAnnounced();
    harness.replica.settle();
    expect(harness.machine.featureLevel).toBe(LOWEST_SERVED_LEVEL);
    harness.featureLevel.announcedLevel = () => NEWEST_FEATURE_LEVEL;
    harness.broker.featureLevelAnnounced();
    harness.broker.featureLevelAnnounced();
    harness.replica.settle();
    expect(harness.machine.featureLevel).toBe(NEWEST_FEATURE_LEVEL);
    expect(harness.events.filter((event) => event === 'feature level raised')).toHaveLength(2);
  });

  test('a leader looks again by itself', () => {
    const harness = atLowestLevel();
    harness.featureLevel.announcedLevel = () => NEWEST_FEATURE_LEVEL;
    harness.clock.advance(1_000);
    harness.replica.settle();
    expect(harness.machine.featureLevel).toBe(NEWEST_FEATURE_LEVEL);
  });

  test('featureLevelAutoRaise=off: only when asked, not further than all members know, the same again is done', () => {
    const harness = atLowestLevel();
    harness.featureLevel.autoRaise = false;
    const session = harness.session('admin');
    expect(harness.ask(session, Op.featureLevelRaise, { level: NEWEST_FEATURE_LEVEL })).toBe('FEATURE_LEVEL');
    expect(harness.ask(session, Op.featureLevelRaise, { level: 0 })).toEqual({ featureLevel: LOWEST_SERVED_LEVEL });
    harness.featureLevel.announcedLevel = () => NEWEST_FEATURE_LEVEL;
    harness.clock.advance(10_000);
    harness.replica.settle();
    expect(harness.machine.featureLevel).toBe(LOWEST_SERVED_LEVEL);
    expect(harness.ask(session, Op.featureLevelRaise, { level: NEWEST_FEATURE_LEVEL + 1 })).toBe('FEATURE_LEVEL');
    for (const level of [0, NEWEST_FEATURE_LEVEL, 1]) {
      expect(harness.ask(session, Op.featureLevelRaise, { level })).toEqual({ featureLevel: NEWEST_FEATURE_LEVEL });
    }
    expect(harness.lastEvents.get('feature level raised')).toMatchObject({ to: NEWEST_FEATURE_LEVEL, user: 'admin' });
  });

  test('a replica that does not lead refuses to raise', () => {
    const harness = atLowestLevel();
    const session = harness.session();
    harness.replica.follow(9);
    expect(harness.ask(session, Op.featureLevelRaise, { level: 0 })).toBe('NOT_LEADER');
  });
});
