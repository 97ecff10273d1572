import { counted } from '../../base/counted.ts';
import type { PopOverview } from '../../client/admin/group-merge.ts';
import type { PopCounts } from '../../protocol/operations/pops.ts';
import { formatTable } from './output.ts';

/** The rest of the messages in progress is in the output of --json. */
const SHOWN_MESSAGES = 20;

const seconds = (ms: number | undefined): number | null => (ms === undefined ? null : Math.round(ms / 100) / 10);

/** @param hasStreamRetries the caller shows those, which a count of 0 here would contradict */
export function popCountsText(
  { waiting, postponed = 0, inProgress, retrying }: PopCounts,
  hasStreamRetries: boolean,
): string {
  const text = `${waiting} waiting${postponed === 0 ? '' : ` (${postponed} postponed)`}, ${inProgress} in progress`;
  return hasStreamRetries && retrying === 0 ? text : `${text}, ${retrying} waiting for a retry`;
}

/** The counts, consumers and messages in progress of a group that pops. */
export function formatPopGroup(group: string, lag: number, pop: PopOverview, hasStreamRetries = false): string {
  const { inProgress, deadLetters, consumers, messages } = pop;
  const head = `${group}: ${counted(consumers.length, 'pop consumer')}, lag ${lag}\n`;
  const counts = `${popCountsText(pop, hasStreamRetries)}, ${deadLetters} dead\n`;
  const blocked =
    pop.blocked === null
      ? ''
      : `blocked keys: ${pop.blocked.keys}; messages behind them: ${pop.blocked.messages}; "group explain" lists them\n`;
  const consumerTable = formatTable(
    ['consumer', 'kind', 'address', 'topics', 'in progress', 'acknowledged', 'expired', 'last pop s'],
    consumers.map(({ consumer, kind, isHttp, address, topics, inProgress, acknowledged, expired, idleMs }) => {
      return [
        consumer,
        isHttp ? 'http' : kind,
        address,
        topics.join(','),
        inProgress,
        acknowledged,
        expired,
        seconds(idleMs),
      ];
    }),
  );
  const shown = messages.slice(0, SHOWN_MESSAGES);
  const messageTable = formatTable(
    ['topic', 'group', 'queue', 'offset', 'consumer', 'age s', 'attempt'],
    shown.map(({ topic, brokerName, queueId, offset, consumer, ageMs, attempt }) => {
      return [topic, brokerName, queueId, offset, consumer || null, seconds(ageMs), attempt];
    }),
  );
  const title = shown.length < inProgress ? `in progress, the oldest ${shown.length}` : 'in progress';
  return `${head}${counts}${blocked}${consumers.length === 0 ? '' : `\n${consumerTable}`}${shown.length === 0 ? '' : `\n${title}:\n${messageTable}`}`;
}
