/* Replicas that are lost, end or run twice, and a Prometheus that loses them. */

import { writeRecoverNote } from '../../../../../src/replica/membership/forced-recovery.ts';
import type { Replica } from '../replica.ts';
import { MINUTE, type Stage } from '../stage.ts';
import { type Fault, keepSending } from './fault.ts';

const THREE = { groups: { a: 3 } };

/** Starts a copy of a follower's machine under another address. */
async function clone(stage: Stage, change: (copy: Replica) => Promise<void> = async () => {}): Promise<void> {
  const [{ disk, config }] = stage.followers;
  const copy = stage.newReplica('copy', { ...config, host: 'copy', advertisedHost: 'copy' });
  await copy.write(new Map(disk.paths(config.dataDir).map((path) => [path, disk.visibleBytes(path) as Uint8Array])));
  await change(copy);
  copy.start();
}

/** @param crash ends the process of a replica, which its supervisor then starts again */
function threeCrashes(crash: (replica: Replica, stage: Stage) => Promise<void>): Fault['happen'] {
  return async (stage) => {
    const { leader } = stage;
    keepSending(stage);
    for (let count = 0; count < 3; count++) {
      await crash(leader, stage);
      leader.start();
      await stage.sleep(MINUTE);
    }
  };
}

export const OF_REPLICAS: Readonly<Record<string, Fault>> = {
  'two of three machines are lost': {
    ...THREE,
    minutes: 2,
    alerts: ['BrokerDead', 'MajorityDown', 'NoLeader'],
    shows: {
      NoLeader: { 'ledgermq raft status --group a': /unreachable.*unreachable.*no leader/s, up: / 0.* 0/s },
      MajorityDown: { 'ledgermq raft status --group a': /unreachable.*unreachable/s },
    },
    async happen({ followers }) {
      for (const replica of followers) replica.kill('power');
    },
  },
  // This replica may not campaign, and no closed connection tells it that its leader is gone.
  'two machines are lost, and the third has stepped down with a stuck disk': {
    ...THREE,
    minutes: 3,
    alerts: ['BrokerDead', 'DiskStuck', 'MajorityDown', 'NoLeader'],
    shows: { DiskStuck: { 'disk stuck': /waitingMs/ } },
    async happen(stage) {
      const { leader, followers } = stage;
      keepSending(stage);
      leader.disk.faults.frozenUntilUs = Number.MAX_SAFE_INTEGER;
      await stage.sleep(MINUTE);
      for (const replica of followers) replica.kill('power');
    },
  },
  'the network between all replicas is down': {
    ...THREE,
    minutes: 1.5,
    alerts: ['BrokerDead', 'NoLeader'],
    shows: { NoLeader: { 'ledgermq raft status --group a': /unreachable.*no leader/s, up: /^(up\S+ 1\n?){3}$/ } },
    async happen({ net, replicas }) {
      for (const from of replicas)
        for (const to of replicas) net.links.set(from.machine.name, to.machine.name, { cut: true });
    },
  },
  'two of three replicas come back with empty directories': {
    ...THREE,
    minutes: 2,
    alerts: ['NeedsRecover', 'NoLeader'],
    shows: { NeedsRecover: { 'ledgermq raft status --group a': /(follower +0 +0 +1 +0 .*){2}/s } },
    async happen(stage) {
      for (const replica of stage.followers) {
        replica.kill();
        replica.machine.replaceDisk(stage.newDisk(replica.machine.name));
        replica.start();
      }
    },
  },
  'Prometheus loses its targets': {
    minutes: 6,
    alerts: ['MajorityDown', 'ScrapeAbsent'],
    shows: { ScrapeAbsent: { up: /^$/ }, MajorityDown: { 'ledgermq raft status --group a': /1 +leader/ } },
    async happen({ replicas }) {
      for (const replica of replicas) replica.target = 'unknown';
    },
  },
  'a disk fails three times': {
    minutes: 4,
    alerts: ['ReplicaRestarts'],
    shows: { ReplicaRestarts: { failed: /EIO/ } },
    happen: threeCrashes(async (replica, { until }) => {
      replica.onFailure = () => {};
      replica.disk.faults.errorRate = 1;
      await until(() => replica.server === null);
      replica.disk.faults.errorRate = 0;
    }),
  },
  'a pod is killed three times': {
    minutes: 4,
    platform: 'kubernetes',
    alerts: ['ReplicaEnded', 'ReplicaRestarts'],
    shows: {},
    happen: threeCrashes(async (replica) => replica.kill()),
  },
  'a server is restarted, and then killed three times': {
    minutes: 5,
    alerts: ['ReplicaRestarts'],
    shows: {},
    async happen(stage) {
      const { leader } = stage;
      await leader.stop();
      leader.start();
      await stage.sleep(MINUTE);
      await threeCrashes(async (replica) => replica.kill())(stage);
    },
  },
  'a follower is restarted, and then killed three times while nothing is written': {
    ...THREE,
    minutes: 3.5,
    alerts: ['ReplicaRestarts'],
    shows: {},
    async happen(stage) {
      const [follower] = stage.followers;
      await follower.stop();
      for (let crashes = 0; crashes < 3; crashes++) {
        follower.start();
        await stage.sleep(40_000);
        follower.kill();
      }
      follower.start();
    },
  },
  'a machine is cloned': {
    ...THREE,
    minutes: 1.5,
    alerts: ['GossipConflict'],
    shows: { GossipConflict: { 'replica runs twice': /connects from copy/, 'two replicas under one name': /copy/ } },
    happen: (stage) => clone(stage),
  },
  'a copy of a directory is recovered beside its group': {
    ...THREE,
    minutes: 1.5,
    alerts: ['GossipConflict'],
    shows: { GossipConflict: { 'recovered replica refused': /raft recover/ } },
    async happen(stage) {
      // It refuses to start while it reaches its group.
      for (const { machine } of stage.replicas) stage.net.links.set('copy', machine.name, { cut: true });
      await clone(stage, (copy) => copy.withDisk((disk) => writeRecoverNote(disk, '/data', { reason: 'a drill' })));
      await stage.sleep(20_000);
      stage.net.links.heal();
      stage.net.nudge();
    },
  },
};
