import { Op } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';
import type { ErrorListener } from '../types.ts';
import { reasonOf } from './send-back.ts';

const INTERVAL_MS = 1_000;

/** @param worker for a gateway, whose workers share its client */
export type ErrorReporter = (
  error: unknown,
  message: { readonly brokerName: string; readonly topic: string },
  worker?: string,
) => void;

/** Reports errors to the brokers, for the dashboard: at most one a second, and without a retry. */
export function errorReporter(core: ClientCore, group: string): ErrorReporter {
  let nextMs = Number.NEGATIVE_INFINITY;
  return (error, { brokerName, topic }, worker) => {
    const nowMs = core.io.clock.monotonicMs();
    if (nowMs < nextMs) return;
    nextMs = nowMs + INTERVAL_MS;
    const leader = core.router.leader(brokerName);
    if (leader?.ready)
      leader.request(
        Op.groupHandlerError,
        { group, topic, reason: reasonOf(error), ...(worker !== undefined && { worker }) },
        core.requestTimeoutMs,
        () => undefined,
      );
  };
}

/** Also reports errors of the handler to the brokers. */
export function withErrorReports(core: ClientCore, group: string, onError: ErrorListener): ErrorListener {
  const reportError = errorReporter(core, group);
  return (...report) => {
    const [error, attempt] = report;
    if (attempt?.message !== undefined) reportError(error, attempt.message);
    onError(...report);
  };
}
