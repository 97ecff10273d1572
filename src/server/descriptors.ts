import type { ReportEvent } from '../metrics/events.ts';

/** Descriptors for the event loop, lock, hard state, log segments, indexes and links, with some reserve. */
const OWN_DESCRIPTORS = 40;
const MAX_QUEUE_FILES = 256;
const MAX_ADMIN_CONNECTIONS = 64;

/** How the process divides its limit on open files and sockets. */
export interface DescriptorShares {
  readonly clientConnections: number;
  /** Of RocketMQ's own clients. They get the descriptors that are left. */
  readonly rocketmqConnections: number;
  readonly adminConnections: number;
  /** Maximum number of open ConsumeQueue files. */
  readonly queueFiles: number;
}

/**
 * Clients get two thirds of the descriptors that the replica does not need itself, so that they never prevent it from
 * opening its log or connecting to its peers.
 * @param limit of the process; undefined: unknown
 */
export function descriptorShares(limit: number | undefined, maxConnections: number): DescriptorShares {
  if (limit === undefined) {
    return {
      clientConnections: maxConnections,
      rocketmqConnections: maxConnections,
      adminConnections: MAX_ADMIN_CONNECTIONS,
      queueFiles: MAX_QUEUE_FILES,
    };
  }
  const shared = Math.max(12, limit - OWN_DESCRIPTORS);
  const shares = {
    clientConnections: Math.min(maxConnections, Math.floor((shared * 2) / 3)),
    adminConnections: Math.min(MAX_ADMIN_CONNECTIONS, Math.max(2, Math.floor(shared / 12))),
    queueFiles: Math.min(MAX_QUEUE_FILES, Math.max(2, Math.floor(shared / 6))),
  };
  const spare = Math.max(1, shared - shares.clientConnections - shares.adminConnections - shares.queueFiles);
  return { ...shares, rocketmqConnections: Math.min(maxConnections, spare) };
}

/** Logs at the start how many client connections the limit of the process allows. */
export function reportDescriptors(limit: number | undefined, maxConnections: number, event: ReportEvent): void {
  if (limit === undefined) return;
  const { clientConnections } = descriptorShares(limit, maxConnections);
  if (clientConnections === maxConnections) event('open files limit', { limit, clientConnections });
  else {
    const remedy = 'raise the limit on open files: ulimit -n, LimitNOFILE of systemd, --ulimit nofile of Docker';
    event('open files limit allows fewer client connections', { limit, clientConnections, maxConnections, remedy });
  }
}
