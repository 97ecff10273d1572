import { LedgerError } from '../../protocol/errors.ts';
import type { Router } from './router.ts';

/**
 * The report of a consumer whose broker group has not answered for some time. It names each replica and its trouble.
 */
export function silenceError(router: Router, group: string, brokerName: string, silentMs: number): LedgerError {
  const { code, detail } = router.noLeader(brokerName);
  const silence = `consumer group ${group} has had no answer for ${Math.round(silentMs / 1_000)} s`;
  return new LedgerError(code, `${silence}: ${detail}. It continues by itself when the brokers are back`);
}
