import type { RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Answer } from '../../requests/answers.ts';
import { change } from '../../requests/proposals/changes.ts';

/** Answers `importRecord`, by which `message import` and `archive replay` record their runs (state.ts). */
export function recordImport(
  { state }: BrokerContext,
  { topic, digest, run, replaces }: RequestBody<'importRecord'>,
): Answer<'importRecord'> {
  return change({
    command: () => {
      const topicId = state.topics.named(topic)?.id;
      return topicId === undefined ? 'TOPIC_NOT_FOUND' : { type: 'importRecord', topicId, digest, ...run, replaces };
    },
    confirmsRefusal: true,
    logged: null,
    subject: { topic },
    response: ([startedMs = 0, layout = 0, isFinished]) => ({ startedMs, layout, isFinished: isFinished === 1 }),
  });
}
