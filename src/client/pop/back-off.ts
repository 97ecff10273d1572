import { MAX_BACK_OFF_MS } from '../../protocol/operations/group-controls.ts';
import { Op } from '../../protocol/operations.ts';
import { ADMIN_TIMEOUT_MS, askAll, groupsOf } from '../admin/every-group.ts';
import { asFeatureLevel, assertEverywhere } from '../admin/group-controls.ts';
import type { ClientCore } from '../client-core.ts';
import { refused } from '../options/field.ts';

/** A pause that a consumer has asked for. */
export interface BackOff {
  /** Resolves when the broker group of the message has paused. */
  readonly own: Promise<unknown>;
  /** Call it after `own`. @throws LedgerError the error of another broker group */
  readonly others: () => Promise<void>;
}

/** Pauses a consumer group in all broker groups at once. @throws LedgerError BAD_REQUEST */
export function backOff(core: ClientCore, group: string, ownBroker: string, wantedMs: number): BackOff {
  // The time often comes from a Retry-After header. It may have a fraction, be over already, or be longer than brokers allow.
  if (typeof wantedMs !== 'number' || Number.isNaN(wantedMs)) throw refused('forMs', 'a number of ms', wantedMs);
  const request = { group, forMs: Math.min(Math.max(1, Math.ceil(wantedMs)), MAX_BACK_OFF_MS) };
  const ask = (brokerName: string) =>
    groupsOf(core).askLeader(brokerName, Op.groupBackOff, request, ADMIN_TIMEOUT_MS).catch(asFeatureLevel);
  const otherNames = [...core.router.brokers].map(({ brokerName }) => brokerName).filter((brokerName) => brokerName !== ownBroker);
  const asked = askAll(otherNames, ask);
  const own = ask(ownBroker);
  const others = async (): Promise<void> => {
    // A broker group that is down may be missing from the routes. It would go on delivering when it is back.
    const forgotten = ((await own).body.others ?? []).filter((brokerName) => !otherNames.includes(brokerName));
    const all = await Promise.all([asked, askAll(forgotten, ask)]);
    const done = all.flatMap(({ answers }) => answers.map(({ brokerName }) => brokerName));
    assertEverywhere({ done: [ownBroker, ...done], failed: all.flatMap(({ failed }) => failed) });
  };
  return { own, others };
}
