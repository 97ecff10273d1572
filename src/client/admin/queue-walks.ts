import { LedgerError } from '../../protocol/errors.ts';
import { Op, type RequestBody } from '../../protocol/operations.ts';
import type { GroupPort } from './group-port.ts';
import { withUnread } from './job-lists.ts';

type Selection = Pick<RequestBody<'jobRevokeAll'>, 'topic' | 'group' | 'tag' | 'key' | 'orderingKey'>;
type Places = Pick<RequestBody<'jobRevokeAll'>, 'from' | 'to'>;

/** The walks of one removal by force through the queues of a topic (`broker/jobs/removal/forced-removal.ts`). */
export class QueueWalks {
  readonly #port: GroupPort;
  readonly #selection: Selection;
  readonly #onStep: (removed: number, isLowerBound: boolean) => void;
  /** By broker group: where its last walk has ended. */
  readonly #reached = new Map<string, readonly number[]>();

  constructor(port: GroupPort, selection: Selection, onStep: (removed: number, isLowerBound: boolean) => void) {
    this.#port = port;
    this.#selection = selection;
    this.#onStep = onStep;
  }

  /**
   * Walks all broker groups at once.
   * @returns whether no matching job has entered a queue since the previous walk; false for the first one
   * @throws LedgerError of a broker group, when the others have ended
   */
  async next(): Promise<boolean> {
    const { topic } = this.#selection;
    const { answers, failed } = withUnread(await this.#port.each((name) => this.#walk(name), { topic }));
    if (failed[0] !== undefined) throw failed[0].error;
    return answers.every(({ body: isQuiet }) => isQuiet);
  }

  async #walk(brokerName: string): Promise<boolean> {
    const reached = this.#reached.get(brokerName);
    const isFurtherWalk = reached !== undefined;
    let isQuiet = isFurtherWalk;

    for (let places: Places = isFurtherWalk ? { from: reached } : {}; ;) {
      const request = { ...this.#selection, ...places, isFurtherWalk };
      const { body, isRepeated } = await this.#port
        .askLeader(brokerName, Op.jobRevokeAll, request)
        .catch((error: unknown) => explainOldBroker(brokerName, error));
      const { removed, matched, isDone, ...next } = body;
      this.#onStep(removed, isRepeated === true);
      isQuiet &&= matched === 0;
      places = next;
      if (!isDone) continue;

      this.#reached.set(brokerName, next.from);
      return isQuiet;
    }
  }
}

/** A broker of an older release has refused the request, and so has changed nothing. */
function explainOldBroker(brokerName: string, error: unknown): never {
  if (!(error instanceof LedgerError) || error.code !== 'UNKNOWN_OPERATION') throw error;
  const cause = `broker group ${brokerName} cannot remove running jobs in bulk`;
  throw new LedgerError('FEATURE_LEVEL', `${cause}: upgrade its brokers`);
}
