import { formatMessageId } from '../../../../src/protocol/message-id.ts';
import type { NoteKind } from '../../../../src/protocol/operations/notes.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { Property } from '../../../../src/protocol/properties.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import { SEGMENT, SmallDisks } from '../storage/retention/backlog/small-disks.ts';

const idHigh = Uint8Array.of(9, 9, 9, 9, 9, 9, 9, 9);
export const JOBS = { topic: 'jobs', group: 'g' };
export const idOf = (low: number) => formatMessageId({ high: idHigh, low });

/** A broker with jobs that keep their results. */
export class Notes extends SmallDisks {
  constructor(options?: { percent: number }) {
    super(options);
    this.place('g', 0);
  }

  add(...lows: number[]): void {
    for (const idLow of lows)
      this.broker.sent(
        this.session,
        'jobs',
        0,
        makeBatch({ idHigh, idLow, properties: [[[Property.keepResult, 'g']]] }),
      );
  }

  /** Fills the disks with other files, until so many segments' worth is free. */
  leaveFree(segments: number): void {
    const logBytes = this.broker.replica.diskBytes(this.state.startPosition(), this.state.endPosition);
    this.foreign.fill(22 - segments - logBytes / SEGMENT);
  }

  async take() {
    const { queueId, checkpoint, baseOffset: offset } = await this.pop({ maxMessages: 1 });
    return { queueId, checkpoint, offset };
  }

  async write(kind: NoteKind, low: number, json: string) {
    return this.ask(Op.popNotes, { ...JOBS, kind, notes: [{ ...(await this.take()), id: idOf(low), json }] });
  }

  /** Retention packs the results that exist now, and deletes them when their own time is over. */
  async outliveResults(): Promise<void> {
    for (const days of [7, 400, 400]) {
      this.fill(4);
      await this.check(days);
    }
  }

  async ends(...lows: number[]): Promise<string[]> {
    const { ends } = await this.ask(Op.jobOutcomes, { ...JOBS, ids: lows.map(idOf), wantsResults: true, waitMs: 0 });
    return ends.map(({ state, json }) => json ?? state);
  }
}
