import { LOWEST_SERVED_LEVEL } from '../../src/broker/admin/settings/state/feature-level.ts';
import { NO_METRICS } from '../../src/broker/ports.ts';
import type { StartBroker } from './broker-hook.ts';
import { startWith } from './broker-process.ts';

/** Maximum number of starts of a replica with the older release. */
const MAX_OLD_LIVES = 2;

export interface UpgradingBrokers {
  readonly startBroker: StartBroker;
  /** Number of broker starts with the older release and with the current one. */
  readonly started: { old: number; upgraded: number };
  /** Number of logged raises beyond the level of the older release. */
  readonly raises: number;
}

/**
 * Starts replicas with the feature level of the last release, and with the current one from their second or third start
 * on. A replica that is added after the upgrade has begun gets the current one, because the level may be raised.
 */
export function upgradingBrokers(seed: number): UpgradingBrokers {
  const lives = new Map<string, number>();
  const oldLives = new Map<string, number>();
  const raised = new Set<string>();
  /** By broker group: the replicas of the last membership that a leader has logged. */
  const members = new Map<string, string[]>();
  const counts = { started: { old: 0, upgraded: 0 }, raises: 0 };
  return {
    get started() {
      return counts.started;
    },
    get raises() {
      return counts.raises;
    },
    startBroker: (io, config, ended, event) => {
      const name = `${config.brokerName}-${config.replicaId}`;
      const life = (lives.get(name) ?? 0) + 1;
      lives.set(name, life);
      if (life === 1 && counts.started.upgraded === 0)
        oldLives.set(name, 1 + ((seed + config.replicaId) % MAX_OLD_LIVES));
      const old = !raised.has(config.brokerName) && life <= (oldLives.get(name) ?? 0);
      counts.started[old ? 'old' : 'upgraded']++;
      const seen = (what: string, fields: object): void => {
        if (what === 'feature level raised' && 'to' in fields && fields.to !== LOWEST_SERVED_LEVEL) {
          counts.raises++;
          raised.add(config.brokerName);
        }
        event(what, fields);
      };
      const logged = (what: string, fields: object): void => {
        if (what === 'membership') members.set(config.brokerName, Object.values(fields).join().split(','));
        event(what, fields);
      };
      // The raise does not wait for a removed replica. If that still runs the older release, it must end.
      const endedUnlessRemoved = (error: unknown): void => {
        const isRemoved = members.get(config.brokerName)?.includes(`${config.replicaId}`) === false;
        if (!(old && isRemoved && String(error).includes('start the newer release'))) ended(error);
      };
      const metrics = { ...NO_METRICS, event: seen };
      return startWith(
        { metrics, ...(old ? { newestFeatureLevel: LOWEST_SERVED_LEVEL } : {}) },
        io,
        config,
        endedUnlessRemoved,
        logged,
      );
    },
  };
}
