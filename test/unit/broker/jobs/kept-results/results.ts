import { formatMessageId } from '../../../../../src/protocol/message-id.ts';
import { RESULTS_TOPIC } from '../../../../../src/protocol/names.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { Property } from '../../../../../src/protocol/properties.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { DAY, SmallDisks } from '../../storage/retention/backlog/small-disks.ts';

const idHigh = Uint8Array.of(9, 9, 9, 9, 9, 9, 9, 9);
export const JOBS = { topic: 'jobs', group: 'g' };
export const idOf = (low: number) => formatMessageId({ high: idHigh, low });
export const LARGE = JSON.stringify('x'.repeat(2_000));

/** A leader with a job queue that stores results. Jobs are known by the low half of their id. */
export class Results extends SmallDisks {
  constructor(options: ConstructorParameters<typeof SmallDisks>[0] = {}) {
    super(options);
    this.place('g', 0);
  }

  get packed(): number {
    return this.state.topics.hidden().reduce((sum, { queues }) => sum + (queues[0]?.nextOffset ?? 0), 0);
  }

  keep(days: number, maxBytes: number): void {
    this.run({ type: 'retentionSet', name: RESULTS_TOPIC, retentionMs: days * DAY, maxBytes });
  }

  add(idLow: number): void {
    this.broker.sent(this.session, 'jobs', 0, makeBatch({ idHigh, idLow, properties: [[[Property.keepResult, 'g']]] }));
  }

  async finish(idLow: number, json: string): Promise<void> {
    this.add(idLow);
    const { queueId, checkpoint, baseOffset: offset } = await this.pop({ maxMessages: 1 });
    await this.ask(Op.popNotes, {
      ...JOBS,
      kind: 'result',
      notes: [{ queueId, checkpoint, offset, id: idOf(idLow), json }],
    });
  }

  async closeSegment(): Promise<void> {
    this.fill(2);
    for (let checks = 0; checks < 3; checks++) await this.check();
  }

  /** Retention deletes all that the log has now. */
  async pass(days: number): Promise<void> {
    await this.closeSegment();
    await this.check(days);
  }

  async ends(lows: readonly number[], wantsResults = true) {
    return (await this.ask(Op.jobOutcomes, { ...JOBS, ids: lows.map(idOf), wantsResults, waitMs: 0 })).ends;
  }

  async results(...lows: number[]): Promise<string[]> {
    return (await this.ends(lows)).map(({ state, json }) => json ?? state);
  }
}
