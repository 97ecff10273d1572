import { SETTINGS } from '../config.ts';

/** Limits of the native gateway, and what happens at each. */
export interface GatewayLimits {
  /** Further connections are closed with TOO_MANY. */
  readonly maxConnections: number;
  /** A larger frame closes its connection. */
  readonly maxFrameBytes: number;
  /**
   * Unanswered requests of one connection, without pulls and pops; further ones are refused with TOO_MANY. As many
   * pulls and pops may wait for messages. Further ones do not wait, and are refused beyond twice this value.
   */
  readonly maxConnectionRequests: number;
  /** Raw bytes of unanswered sends of one connection. Above it, the connection is not read until some are answered. */
  readonly sendWindowBytes: number;
  /**
   * Bytes queued for one connection. Above it, the session is congested; above twice this value, the connection is
   * destroyed.
   */
  readonly maxConnectionBufferBytes: number;
  /**
   * Bytes queued for all connections, and of their requests that wait for a turn. Above it, connections of clients that
   * do not read are destroyed; above twice this value, others too.
   */
  readonly maxBufferBytes: number;
  /** A connection that has not sent hello within this time is closed. */
  readonly helloTimeoutMs: number;
  /** A connection that sends no frame for this long is closed; clients ping. */
  readonly idleTimeoutMs: number;
}

/** Limits that are also settings take their defaults from there. */
export const DEFAULT_GATEWAY_LIMITS: GatewayLimits = {
  maxConnections: SETTINGS.maxConnections.default,
  maxFrameBytes: 16 * 1024 * 1024,
  maxConnectionRequests: SETTINGS.maxConnectionRequests.default,
  sendWindowBytes: SETTINGS.sendWindowBytes.default,
  maxConnectionBufferBytes: SETTINGS.maxConnectionBufferBytes.default,
  maxBufferBytes: SETTINGS.maxBufferBytes.default,
  helloTimeoutMs: 5_000,
  idleTimeoutMs: 60_000,
};
