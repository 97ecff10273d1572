const ELECTED = 'the replicas elect their leader';

/** Keys of RocketMQ's broker.conf, and what takes their place. The most similar name is often another setting. */
const REPLACEMENTS: Readonly<Record<string, string>> = {
  brokerClusterName: 'clusterId',
  brokerId: `replicaId, from 1; ${ELECTED}`,
  brokerRole: `replication, which says how many replicas must have a message; ${ELECTED}`,
  namesrvAddr: 'replicas for this broker group, and seeds for the others',
  listenPort: 'port',
  brokerIP1: 'advertisedHost',
  storePathRootDir: 'dataDir',
  flushDiskType: 'flush',
  mappedFileSizeCommitLog: 'segmentBytes',
  fileReservedTime: 'retentionHours',
  maxMessageSize: 'maxMessageBytes',
  transactionTimeOut: 'transactionTimeoutMs',
  transactionCheckInterval: 'transactionCheckIntervalMs',
  autoCreateTopicEnable: 'autoCreateTopics',
};

/**
 * @param name a key, a flag, or a variable without its prefix
 * @returns the end of a message about this unknown name; null unless it is RocketMQ's
 */
export function rocketmqAdvice(name: string): string | null {
  const plain = name.replace(/[_-]/g, '').toLowerCase();
  const key = Object.keys(REPLACEMENTS).find((each) => each.toLowerCase() === plain);
  return key === undefined ? null : `; in place of RocketMQ's ${key}, use ${REPLACEMENTS[key]}`;
}
