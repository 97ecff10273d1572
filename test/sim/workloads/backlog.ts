import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import { QUEUES, type Stage } from '../actors.ts';
import { queueName, Violation } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { plainOffset } from '../shift.ts';
import {
  clientOf,
  type InTheEnd,
  insist,
  keepSending,
  type Retained,
  sleep,
  type Workload,
  YOUNG_LOG,
} from './workload.ts';

const TOPIC = 'piled';
/** Never consumes. */
const FORGOTTEN = 'forgotten';
/** Begins to consume when the faults are over. */
const MONTHLY = 'monthly';
/** Pops all the time, but some of its jobs fail until the faults are over. */
const STUCK = 'stuck';

type Handled = Pick<ReceivedMessage, 'msgId' | 'offset'>;

/**
 * Backlogs that are much older than the retention. Each group gets every message that was not dropped, however often it
 * was relocated. The forgotten group finishes nothing, so its reported drops are exactly the messages that the topic
 * has lost.
 */
class BacklogReferee {
  readonly stored = new Set<SendResult>();
  readonly handled = new Set<string>();
  /** All groups have their offsets in all broker groups. */
  isSet = false;

  unfinished(retained: Retained): string | null {
    for (const result of this.stored) {
      const place = { ...result, offset: result.offset ?? 0 };
      const waiting = [MONTHLY, STUCK].find(
        (group) => !this.handled.has(`${group} ${result.msgId}`) && retained(place, group),
      );
      if (waiting !== undefined)
        return `${waiting} has not got ${queueName(place.brokerName, TOPIC, place.queueId)}@${place.offset}`;
      this.stored.delete(result);
    }
    return null;
  }

  judge(brokerNames: readonly string[], { dropsAt }: InTheEnd): void {
    for (const brokerName of brokerNames) {
      const { deleted, reported, mayDrop } = dropsAt(brokerName, FORGOTTEN, TOPIC);
      const what = `${brokerName} has deleted ${deleted} messages of the group ${FORGOTTEN}`;
      if (reported !== deleted) throw new Violation('drops miscounted', `${what}, and reports ${reported}`);
      if (deleted > 0 && !mayDrop) throw new Violation('backlog deleted', what);
    }
  }
}

async function produce(io: Io, stage: Stage, referee: BacklogReferee, fillBytes: number): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  const admin = client.admin();
  if (!referee.isSet) {
    const brokerNames = stage.groups.map(({ brokerName }) => brokerName);
    await insist(io, () => admin.createTopic(TOPIC, { queues: QUEUES }, brokerNames));
    // An offset in one queue claims the others too.
    for (const brokerName of brokerNames)
      for (const group of [FORGOTTEN, MONTHLY, STUCK])
        await insist(io, () => admin.resetOffset(group, { topic: TOPIC, brokerName, queueId: 0 }, 0));
    referee.isSet = true;
  }
  const next = (number: number, n: number) => ({ topic: TOPIC, body: encodeBody(number, 0, n, fillBytes) });
  await keepSending({ io, stage, prng, producer: client.producer({ compressType: 'none' }) }, 100, next, (result) => {
    const { brokerName, queueId, offset, msgId } = result;
    referee.stored.add(result);
    stage.referee.acked.push({ queue: queueName(brokerName, TOPIC, queueId), offset: offset ?? -1, identity: msgId });
  });
}

async function consume(io: Io, stage: Stage, referee: BacklogReferee, group: string): Promise<void> {
  while (!referee.isSet || (group === MONTHLY && stage.open)) await sleep(io, 100);
  const client = clientOf(io, stage);
  const handler = ({ msgId, offset }: Handled): void => {
    if (stage.open && plainOffset(offset) % 7 === 1) throw new Error('the handler fails');
    referee.handled.add(`${group} ${msgId}`);
  };
  const options = {
    group,
    topic: TOPIC,
    consumeFromWhere: 'first',
    maxAttempts: 1_000,
    handler,
    onError: () => {},
  } as const;
  const consumer =
    group === STUCK
      ? client.popConsumer({ ...options, invisibleMs: 2_000, retryBackoffCapMs: 3_000 })
      : client.consumer(options);
  await insist(io, () => consumer.start());
}

export function makeBacklog(prng: Prng, brokerNames: readonly string[]): Workload {
  const referee = new BacklogReferee();
  // Small messages are relocated; large ones pin the log.
  const fillBytes = prng.pick([12_000, 20, 20]);
  return {
    topics: [TOPIC],
    actors: [
      (io, stage) => produce(io, stage, referee, fillBytes),
      ...[MONTHLY, STUCK].map((group) => (io: Io, stage: Stage) => consume(io, stage, referee, group)),
    ],
    config: YOUNG_LOG,
    unfinished: (retained) => referee.unfinished(retained),
    judge: (_retained, inTheEnd) => referee.judge(brokerNames, inTheEnd),
  };
}
