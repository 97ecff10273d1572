import { hash } from 'node:crypto';

/**
 * The broker group of a new job queue. It is a rendezvous hash, and must be the same in all releases: clients that
 * create the queue at the same time then agree, in most cases even if one of them has not heard of some group yet.
 * @param brokerNames the groups that take queues; at least one
 */
export function homeOf(topic: string, brokerNames: readonly string[]): string {
  const weightOf = (brokerName: string): string => hash('sha256', `${topic} ${brokerName}`);
  return brokerNames.reduce((best, each) => (weightOf(each) > weightOf(best) ? each : best));
}
