/** The alerts that are not about the fate of messages, by their subject. Written series test each of these. */
const NOT_ABOUT_MESSAGES = {
  replication: [
    'NoLeader',
    'MajorityDown',
    'NeedsRecover',
    'ReplicaDown',
    'ScrapeAbsent',
    'ReplicaNotServing',
    'ReplicaSilent',
    'ReplicaLagging',
    'VoteFloor',
    'LeadershipFlapping',
  ],
  processes: [
    'ReplicaRestarts',
    'ReplicaEnded',
    'ClockOff',
    'LogTimeOff',
    'EventLoopStalls',
    'UpgradeUnfinished',
    'MetricsLeftOut',
    'DescriptorsShort',
    'LogLinesLost',
  ],
  disks: ['DiskFilling', 'DiskHigh', 'DiskNearlyFull', 'WritesRefused', 'FsyncSlow', 'DiskStuck', 'RetentionHeld'],
  copies: [
    'ArchiveBehind',
    'ArchiveFailing',
    'ArchiveGap',
    'StandbyBehind',
    'StandbyUnheard',
    'Superseded',
    'DigestMismatch',
    'ReplicasDiffer',
    'DamageFound',
    'DamageNotRepaired',
    'LogNotVerified',
  ],
  gossip: ['BrokerDead', 'GossipConflict', 'GossipRefused', 'GossipSilent', 'TopicConflict'],
  requests: [
    'SendErrors',
    'RequestsRefused',
    'SendSlow',
    'QuotaThrottling',
    'ConnectionsRefused',
    'Unprotected',
    'CertificateExpires',
  ],
  limits: ['GroupsNearLimit'],
};

const prefixed = (names: readonly string[]): string[] => names.map((name) => `LedgerMQ${name}`);

export const OTHER_ALERTS: readonly string[] = Object.values(NOT_ABOUT_MESSAGES).flatMap(prefixed);

export const alertsAbout = (subject: keyof typeof NOT_ABOUT_MESSAGES): string[] =>
  prefixed(NOT_ABOUT_MESSAGES[subject]);

export const isAboutMessages = (alert: string): boolean => !OTHER_ALERTS.includes(alert);
