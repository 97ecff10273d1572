/**
 * What this gateway reports to the leaders about push consumers. Behind a load balancer, the gateway that renews a
 * consumer's messages may get none of its further calls, so it relies on what the other gateways report.
 *
 * Behind a proxy, a gateway cannot tell whether an answer has arrived. So messages that a consumer got within 5 s
 * before its connection broke come again after a minute, unless it has settled one of them. If the proxy spreads a
 * consumer's calls over brokers, its unhandled messages can wait for two minutes after it closes.
 */
import { hash } from 'node:crypto';
import { Op } from '../../../protocol/operations.ts';
import type { ClientCall } from './client-call.ts';

/** Half of the time between two heartbeats. */
const TIMEOUT_MS = 5_000;
const ID_BYTES = 6;

/** A number for an id that a client has chosen, the same at all gateways. */
export function numberOf(id: string): number {
  return hash('sha256', id, 'buffer').readUIntBE(0, ID_BYTES);
}

/** @param isBroken the consumer's connection broke, so it may have missed its last answers */
export function reportConsumer({ client, cluster: { core } }: ClientCall, group: string, isBroken: boolean): void {
  const request = { group, consumer: numberOf(client.clientId), isBroken };
  // After an error, the next heartbeat follows.
  for (const { brokerName } of core.router.brokers)
    core.askLeader(brokerName, Op.popHeartbeat, request, TIMEOUT_MS).catch(() => undefined);
}
