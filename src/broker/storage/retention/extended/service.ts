import { LedgerError } from '../../../../protocol/errors.ts';
import { LARGE_RESULTS_TOPIC, RESULTS_TOPIC } from '../../../../protocol/names.ts';
import type { LongerRetention } from '../../../../protocol/operations/retentions.ts';
import type { RequestBody } from '../../../../protocol/operations.ts';
import type { BrokerContext } from '../../../context.ts';
import { StateLimits } from '../../../limits.ts';
import type { Answer } from '../../../requests/answers.ts';
import { change } from '../../../requests/proposals/changes.ts';
import { retentionFault } from './state/retentions.ts';

const TOO_MANY_RETENTIONS = `the cluster has ${StateLimits.maxExtendedRetentions} longer retentions, the maximum: remove some (\`ledgermq retention remove NAME\`), or raise retentionHours for all topics`;

/**
 * Handles `ledgermq retention set`, `remove` and `list`, by which operators let a topic's messages or a group's dead
 * letters outlast the rest of the log. Changes are commands in the log (`state/retentions.ts`).
 */
export class ExtendedRetentionService {
  readonly #context: BrokerContext;

  constructor(context: BrokerContext) {
    this.#context = context;
  }

  set(retention: LongerRetention): Answer<'retentionSet'> {
    const fault = retentionFault(retention);
    if (fault !== null) throw new LedgerError('BAD_REQUEST', fault);
    const { name, retentionMs, maxBytes } = retention;
    if (name === LARGE_RESULTS_TOPIC)
      throw new LedgerError('BAD_REQUEST', `large results share the retention ${RESULTS_TOPIC}: set that`);
    return change({
      command: { type: 'retentionSet', name, retentionMs, maxBytes },
      logged: ['retention set', { name, retentionMs, maxBytes }],
      cause: (code) => (code === 'TOO_MANY' ? TOO_MANY_RETENTIONS : undefined),
      response: () => ({}),
    });
  }

  remove({ name }: RequestBody<'retentionRemove'>): Answer<'retentionRemove'> {
    return change({
      command: { type: 'retentionRemove', name },
      logged: ['retention remove', { name }],
      response: () => ({}),
    });
  }

  list(): Answer<'retentionList'> {
    return { retentions: this.#context.state.retained.uses() };
  }
}
