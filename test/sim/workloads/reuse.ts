import type { SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import { MAX_COPY_BYTES } from '../../../src/log/recovery/write-record.ts';
import { QUEUES, type Stage } from '../actors.ts';
import { queueName } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, keepSending, type Workload } from './workload.ts';

const TOPIC = 'bulky';
const KIB = 1024;
/** The last size is that of a write which is recorded without a copy. */
const FILL_BYTES = [20, 9_000, 9_000, MAX_COPY_BYTES];
const MEAN_MS = 40;

async function produce(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const next = (number: number, n: number) => ({ topic: TOPIC, body: encodeBody(number, 0, n, prng.pick(FILL_BYTES)) });
  const stored = ({ brokerName, queueId, offset, msgId }: SendResult): void => {
    stage.referee.acked.push({ queue: queueName(brokerName, TOPIC, queueId), offset: offset ?? -1, identity: msgId });
  };
  const producer = client.producer({ compressType: 'none', maxBatchBytes: 2 * MAX_COPY_BYTES });
  await keepSending({ io, stage, prng, producer }, MEAN_MS, next, stored);
}

/**
 * A log that grows fast and is trimmed all the time, so most writes go into the files of deleted segments. The general
 * checkers judge.
 */
export function makeReuse(): Workload {
  return {
    topics: [TOPIC],
    actors: [produce],
    config: { segmentBytes: 320 * KIB, retentionBytes: 1024 * KIB },
    unfinished: () => null,
    judge: () => {},
  };
}
