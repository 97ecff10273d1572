import { LedgerError } from '../../../protocol/errors.ts';
import type { Quota } from '../../../protocol/operations/quotas.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import type { Answer } from '../../requests/answers.ts';
import { change } from '../../requests/proposals/changes.ts';
import { quotaFault } from './state.ts';

const TOO_MANY_QUOTAS = `the cluster has ${StateLimits.maxQuotas} quotas, the maximum: remove some (\`ledgermq quota remove\`), or let one cover many clients with a prefix and --each`;

/**
 * Handles operators' requests about quotas. Changes are commands in the log; the use of quotas is only this leader's
 * memory.
 */
export class QuotaService {
  readonly #context: BrokerContext;

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  set(quota: Quota): Answer<'quotaSet'> {
    const fault = quotaFault(quota);
    if (fault !== null) throw new LedgerError('BAD_REQUEST', fault);
    const { kind, name, each, ...limits } = quota;
    return change({
      command: { type: 'quotaSet', ...quota },
      logged: ['quota set', { kind, quota: name, each: String(each), ...limits }],
      cause: (code) => (code === 'TOO_MANY' ? TOO_MANY_QUOTAS : undefined),
      response: () => ({}),
    });
  }

  remove({ kind, name }: RequestBody<'quotaRemove'>): Answer<'quotaRemove'> {
    return change({
      command: { type: 'quotaRemove', kind, name },
      logged: ['quota remove', { kind, quota: name }],
      response: () => ({}),
    });
  }

  list(): Answer<'quotaList'> {
    return { quotas: this.#context.quotas.use() };
  }
}
