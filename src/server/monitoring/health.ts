import { VERSION } from '../../base/version.ts';
import type { BrokerConfig } from '../../config.ts';
import type { AdminStatus, HealthCheck, HealthChecks } from '../../gateway/admin-http.ts';
import { reportOf } from '../../standby/report.ts';
import type { ServerView } from '../server-view.ts';

const check = (name: string, ok: () => boolean, detail: () => string): HealthCheck => ({
  name,
  check: () => (ok() ? { ok: true } : { ok: false, detail: detail() }),
});

/**
 * The checks of each probe. Liveness: the event loop runs and the store has not failed. It never depends on other
 * replicas, or a lost quorum would restart them all. Startup: the log is recovered. Readiness: this replica serves, and
 * the group can do without another one. A standby replica is ready when it could be promoted.
 */
export function healthOf(server: ServerView): HealthChecks {
  const store = check(
    'store',
    () => server.state !== 'failed' && (server.recovered?.log.poisoned ?? null) === null,
    () => server.recovered?.log.poisoned?.message ?? 'failed',
  );
  const recovered = check(
    'log-recovered',
    () => server.recovered !== null,
    () => 'recovering',
  );
  const formed = check(
    'group-formed',
    () => server.replica !== null,
    () =>
      server.missing.length === 0
        ? 'this replica is still starting'
        : `waiting for replica ${server.missing.join(', ')}`,
  );
  const leader = check(
    'leader-known',
    () => (server.replica?.role().leader ?? 0) !== 0,
    () => 'no leader is known',
  );
  // Whether it has caught up since its start, not how far it is behind at the moment: that changes with the load. A
  // rollout or a disruption budget must not count on this replica before it has caught up.
  const inStep = check(
    'in-step',
    () => server.replica?.caughtUp === true,
    () => 'not a voter, or not caught up with the leader since the start',
  );
  const serving = check(
    'serving',
    () =>
      server.state === 'running' && (server.replica?.role().role !== 'leader' || server.broker?.isEstablished === true),
    () => (server.state === 'running' ? 'the new leader has not applied all earlier entries yet' : server.state),
  );
  const users = check(
    'users-admitted',
    () => server.broker?.logins?.areDelayed !== true,
    () => 'waiting to compare the users with those of other broker groups',
  );
  const following = check(
    'standby-loaded',
    () => server.standby?.isReady === true,
    () => server.standby?.report().problem || 'loading the log of the other site',
  );
  const ofMember = {
    livez: [store],
    startupz: [recovered],
    readyz: [store, recovered, formed, leader, inStep, serving, users],
  };
  // Loading can take hours, for which no startup probe waits.
  const ofStandby = { livez: [store], startupz: [store], readyz: [store, following] };
  const checks = (): HealthChecks => (server.state === 'following' ? ofStandby : ofMember);
  return {
    livez: ofMember.livez,
    get startupz(): readonly HealthCheck[] {
      return checks().startupz;
    },
    get readyz(): readonly HealthCheck[] {
      return checks().readyz;
    },
  };
}

/** Whether /readyz succeeds. */
export function isReady(server: ServerView): boolean {
  return healthOf(server).readyz.every(({ check }) => check().ok);
}

/** The answer of /api/status. It is also available before the group is formed, when Raft does not run yet. */
export function statusOf(server: ServerView, config: BrokerConfig, uptimeMs: number): AdminStatus {
  const raft = server.replica?.status() ?? {
    brokerName: config.brokerName,
    replicaId: config.replicaId,
    role: server.state,
    term: 0,
    leader: 0,
    firstIndex: 0,
    lastIndex: 0,
    durableIndex: 0,
    commitIndex: 0,
    appliedIndex: 0,
    startPosition: 0,
    endPosition: 0,
    peers: [],
    stateDigest: 0,
  };
  const state = server.stateMachine;
  const levels =
    state === null ? {} : { featureLevel: state.featureLevel, newestFeatureLevel: state.newestFeatureLevel };
  const standby =
    config.standbyOf === ''
      ? {}
      : { standby: reportOf(config, (server.standby ?? server.siteWatch)?.report() ?? null) };
  return { ...raft, ...levels, ...standby, clusterId: config.clusterId, version: VERSION, uptimeMs };
}
