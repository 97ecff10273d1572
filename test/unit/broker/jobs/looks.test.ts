import { describe, expect, test, vi } from 'vitest';
import { PopGate } from '../../../../src/broker/jobs/controls/pop-gate.ts';
import { packAfter } from '../../../../src/protocol/after-list.ts';
import { formatMessageId } from '../../../../src/protocol/message-id.ts';
import { MAX_LOOKS, type PopResponse } from '../../../../src/protocol/operations/pops.ts';
import { Op, type ResponseBody } from '../../../../src/protocol/operations.ts';
import { Property } from '../../../../src/protocol/properties.ts';
import { makeBatch } from '../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../tools/support/fake-session.ts';
import { PopBroker } from '../../../tools/support/pop-broker.ts';
import { newTopic } from '../../../tools/support/topic-requests.ts';

const idHigh = Uint8Array.of(9, 9, 9, 9, 9, 9, 9, 9);
const idOf = (low: number): string => formatMessageId({ high: idHigh, low });
const WAITING = 100;

/** The parts are in the topic P, and the job that waits for all of them is in T. */
class Flow extends PopBroker {
  readonly worker = this.session();
  #parts!: PopResponse;

  static async of(parts: number): Promise<Flow> {
    const flow = new Flow();
    await flow.#add(parts);
    return flow;
  }

  async #add(count: number): Promise<void> {
    this.ask(this.worker, Op.topicPut, newTopic(this, 'P', { queues: 1 }));
    for (const topic of ['P', 'T'])
      await this.answer(this.worker, this.request(this.worker, Op.jobQueueMark, { topic, group: 'g' }));

    const properties = Array.from({ length: count }, () => [[Property.keepResult, 'g'] as const]);
    this.sent(this.worker, 'P', 0, makeBatch({ idHigh, idLow: 1, properties }));
    this.#parts = await this.pop(this.worker, { topic: 'P', maxMessages: count });

    const run = ['P', 'g', this.machine.brokerName, idOf(0).slice(0, 16)] as const;
    const after = packAfter('g', [false, [run], Array(count).fill(0), Array(count).fill(1)]);
    this.sent(this.worker, 'T', 0, makeBatch({ idHigh, idLow: WAITING, properties: [[[Property.after, after]]] }));
  }

  /** Sleeping jobs are read and woken in later turns. */
  override async answer<T>(session: FakeSession, requestId: number): Promise<T> {
    for (let turn = 0; turn < 3 && !session.answers.has(requestId); turn++) {
      await super.answer(session, requestId);
      this.clock.advance(0);
    }
    return super.answer(session, requestId);
  }

  /** Proposes the result of a part. */
  finish(at: number, json: string, checkpoint = this.#parts.checkpoint): void {
    const notes = [{ queueId: 0, checkpoint, offset: at, id: idOf(at + 1), json }];
    this.request(this.worker, Op.popNotes, { group: 'g', topic: 'P', kind: 'result', notes });
  }

  /** The job falls asleep. @returns the id of a pop that is parked */
  async sleep(): Promise<number> {
    const { checkpoint } = await this.pop(this.worker);
    const jobs = [{ queueId: 0, checkpoint, offset: 0, as: 'waiting', invisibleMs: 0, reason: 0 } as const];
    this.ask(this.worker, Op.popRelease, { group: 'g', topic: 'T', member: 'w', reasons: [], jobs });

    const id = this.beginPop(this.worker, { waitMs: 20_000 });
    expect(await this.answer(this.worker, id)).toBeUndefined();
    return id;
  }

  async looks(): Promise<unknown> {
    this.replica.settle();
    return (await this.pop(this.worker)).looks;
  }
}

describe('a delivery', () => {
  test.each([
    [[], []],
    [[1], []],
    [[0, 2], ['"0"']],
    [
      [2, 1, 0],
      ['"0"', '"1"', '"2"'],
    ],
  ])('after the parts %j brings the results %j', async (finished, results) => {
    const flow = await Flow.of(3);
    for (const at of finished) flow.finish(at, `"${at}"`);
    expect(await flow.looks()).toEqual([{ at: 0, results }]);
  });

  test('brings none to a worker that may not read the topic of the parts', async () => {
    const flow = await Flow.of(1);
    flow.finish(0, '"secret"');
    using _ = vi.spyOn(flow.broker.access, 'mayRead').mockImplementation((_viewer, topic) => topic !== 'P');
    expect(await flow.looks()).toBeUndefined();
  });

  test('brings none if they are too large', async () => {
    const flow = await Flow.of(2);
    for (const at of [0, 1]) flow.finish(at, `"${'x'.repeat(MAX_LOOKS.bytes / 2)}"`);
    expect(await flow.looks()).toBeUndefined();
  });

  test('says that its topic has no progress, until a job has stored some', async () => {
    const broker = new PopBroker();
    const worker = broker.session();
    broker.fill(2);
    const { checkpoint, lacksProgress } = await broker.pop(worker, { maxMessages: 1 });
    const notes = [{ queueId: 0, checkpoint, offset: 0, id: idOf(1), json: '1' }];
    broker.ask(worker, Op.popNotes, { group: 'g', topic: 'T', kind: 'progress', notes });

    broker.machine.restore(broker.machine.snapshot());
    expect([lacksProgress, (await broker.pop(worker)).lacksProgress]).toEqual([true, undefined]);
  });
});

describe('a sleeping job', () => {
  test('is delivered by the commit of its last result', async () => {
    const flow = await Flow.of(2);
    const id = await flow.sleep();
    flow.finish(0, '1');
    expect(await flow.answer(flow.worker, id)).toBeUndefined();

    flow.finish(1, '2');
    flow.replica.commit();
    expect(flow.worker.answers.get(id)).toMatchObject({ attempts: 0, looks: [{ at: 0, results: ['1', '2'] }] });
  });

  test('must wait on if apply refuses that result', async () => {
    const flow = await Flow.of(1);
    const id = await flow.sleep();
    flow.finish(0, '1', 7);
    expect(await flow.answer(flow.worker, id)).toMatchObject({ attempts: 0, looks: [{ at: 0, results: [] }] });
  });

  test('counts no part as ended whose result is refused', async () => {
    const flow = await Flow.of(2);
    await flow.sleep();
    flow.finish(0, '1', 7);

    const id = flow.request(flow.worker, Op.jobState, { id: idOf(WAITING), topic: 'T', group: 'g' });
    const { groups } = await flow.answer<ResponseBody<'jobState'>>(flow.worker, id);
    expect(JSON.parse(groups?.[0]?.notes?.wait ?? '')).toMatchObject({ ended: 0, remaining: 2 });
  });

  test('that must be read from a file uses its rate once', async () => {
    const flow = await Flow.of(1);
    const limit = { topic: 'T', messages: 2, perMs: 3_600_000, concurrency: 0, part: 0, parts: 1 };
    flow.ask(flow.worker, Op.groupLimit, { group: 'g', limit });
    const id = await flow.sleep();

    using charges = vi.spyOn(PopGate.prototype, 'charge');
    flow.replica.hotFrom = flow.replica.endPosition();
    flow.finish(0, '1');
    expect(await flow.answer(flow.worker, id)).toMatchObject({ count: 1 });
    expect(charges).toHaveBeenCalledTimes(1);
  });

  test('stays away from a paused group', async () => {
    const flow = await Flow.of(1);
    const id = await flow.sleep();
    flow.ask(flow.worker, Op.groupPause, { group: 'g', forMs: 0 });
    flow.finish(0, '1');
    expect(await flow.answer(flow.worker, id)).toBeUndefined();

    flow.ask(flow.worker, Op.groupResume, { group: 'g' });
    expect(await flow.answer(flow.worker, id)).toMatchObject({ count: 1, attempts: 0 });
  });
});
