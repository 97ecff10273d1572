import type { SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import { QUEUES, type Stage } from '../actors.ts';
import { queueName } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, keepSending, type Workload } from './workload.ts';

const TOPIC = 'shifting';
const KIB = 1024;
const MEAN_MS = 40;
/** So many messages in a row go to one queue: about a segment. So neighbouring places note different queues. */
const RUN = 20;

async function produce(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  let run = 0;
  const next = (number: number, n: number) => {
    run = Math.floor(n / RUN);
    return { topic: TOPIC, body: encodeBody(number, 0, n, prng.pick([20, 9_000, 20_000])) };
  };
  const stored = ({ brokerName, queueId, offset, msgId }: SendResult): void => {
    stage.referee.acked.push({ queue: queueName(brokerName, TOPIC, queueId), offset: offset ?? -1, identity: msgId });
  };
  const producer = client.producer({
    compressType: 'none',
    messageQueueSelector: (queues) => queues[run % queues.length],
  });
  await keepSending({ io, stage, prng, producer }, MEAN_MS, next, stored);
}

/** A log with more segments than places for trims, so that places are merged and each trim deletes several segments. */
export function makePlaces(prng: Prng): Workload {
  return {
    topics: [TOPIC],
    actors: [produce],
    config: { segmentBytes: 320 * KIB, retentionBytes: 3 * 1024 * KIB },
    stateLimits: { maxTrimPoints: prng.pick([3, 4, 6]) },
    unfinished: () => null,
    judge: () => {},
  };
}
