import { NonRetryableError } from '../../../src/client/attempts/non-retryable-error.ts';
import type { Io } from '../../../src/io/io.ts';
import { Property } from '../../../src/protocol/properties.ts';
import type { Stage } from '../actors.ts';
import { JobKeyReferee } from '../checkers/job-keys.ts';
import { Violation } from '../checkers/violation.ts';
import { decodeBody, encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { firstOffset } from '../shift.ts';
import {
  clientOf,
  ensureTopic,
  finishing,
  insist,
  type Retained,
  sleep,
  unlessLedgerError,
  type Workload,
} from './workload.ts';

const QUEUE = 'keyed-jobs';
const QUEUES = 2;
/** Of each kind. A large burst has more, so that its batches mix free keys with taken ones. */
const KEYS = 5;
const LARGE_BURST = 30;
const KEYS_OF_LARGE_BURST = 40;
const DELAYS_MS = [0, 0, 0, 200, 3_000];

function idOf(body: Uint8Array): string {
  const { producer, n } = decodeBody(body);
  return `${producer}:${n}`;
}

async function open(io: Io, stage: Stage) {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, QUEUE, QUEUES);
  const queue = client.jobs(QUEUE);
  await insist(io, () => queue.register());
  return { queue, prng: new Prng(io.random.u32()) };
}

async function add(io: Io, stage: Stage, referee: JobKeyReferee): Promise<void> {
  const { queue, prng } = await open(io, stage);
  const producer = stage.nextProducer();
  let n = 0;
  const addOne = async (keys: number, delayMs: number): Promise<void> => {
    const dedupUntil = prng.pick(['finished', 'started'] as const);
    stage.referee.fabricated.sent(producer, n);
    const body = encodeBody(producer, 0, n++, 0);
    const [id, dedupKey] = [idOf(body), `${dedupUntil}-${prng.between(1, keys)}`];
    referee.adding(id, dedupKey, dedupUntil);
    const { msgId, duplicate = false } = await queue.add(body, { dedupKey, dedupUntil, delayMs });
    referee.added(id, duplicate);
    if (duplicate || dedupUntil === 'started' || !prng.chance(0.15)) return;
    await sleep(io, prng.exponential(200));
    referee.removing(id);
    await queue.remove(msgId);
  };
  while (stage.open) {
    const [burst, delayMs] = [prng.pick([1, 1, 1, 6, LARGE_BURST]), prng.pick(DELAYS_MS)];
    for (let i = 0; i < burst; i++)
      void addOne(burst === LARGE_BURST ? KEYS_OF_LARGE_BURST : KEYS, delayMs)
        .catch(unlessLedgerError)
        .finally(stage.begin());
    await sleep(io, prng.exponential(500));
  }
}

async function work(io: Io, stage: Stage, referee: JobKeyReferee): Promise<void> {
  const { queue, prng } = await open(io, stage);
  const options = {
    invisibleMs: 2_000,
    maxAttempts: 0xffff,
    retryBackoffBaseMs: 300,
    retryBackoffCapMs: 1_000,
    onError: () => {},
  };
  await insist(io, () =>
    queue.work(async (job) => {
      const [id, letter] = [idOf(job.body), job.property(Property.retriedLetter)];
      referee.began(id, letter, `${job.brokerName}/${job.queueId}@${job.offset}`);
      await sleep(io, stage.open ? prng.exponential(300) : 1);
      if (stage.open && prng.chance(0.2)) throw new Error('once more');
      referee.ended(id, letter);
      if (stage.open && prng.chance(0.25)) throw new NonRetryableError('given up');
    }, options),
  );
  await new Promise<void>(() => {});
}

/** Two calls at a time, so that they meet at the same letters. */
async function retry(io: Io, stage: Stage): Promise<void> {
  const { queue, prng } = await open(io, stage);
  while (stage.open) {
    const settled = stage.begin();
    const one = prng.chance(0.5) ? queue.retryAll() : queue.retry({ dedupKey: `finished-${prng.between(1, KEYS)}` });
    await Promise.all([one, queue.retryAll()].map((call) => call.catch(unlessLedgerError)));
    settled();
    await sleep(io, prng.exponential(1_500));
  }
}

/** Whether one of the deleted jobs of a queue was reported as dropped. The others were finished, or are still owed. */
function hasDropped(retained: Retained, queue: { readonly brokerName: string; readonly queueId: number }): boolean {
  for (let offset = firstOffset(); ; offset++) {
    const place = { ...queue, topic: QUEUE, offset };
    if (retained(place)) return false;
    if (!retained(place, QUEUE)) return true;
  }
}

export function makeJobKeys(_prng: Prng, brokerNames: readonly string[]): Workload {
  const referee = new JobKeyReferee();
  const queues = brokerNames.flatMap((brokerName) =>
    Array.from({ length: QUEUES }, (_, queueId) => ({ brokerName, queueId })),
  );
  const unfinished = (retained: Retained): string | null => {
    // A job that retention has dropped never ends, and frees its key.
    if (queues.some((queue) => hasDropped(retained, queue))) return null;
    const [violation] = referee.violations();
    if (violation !== undefined) throw new Violation('job keys', violation);
    return referee.owed()[0] ?? null;
  };
  return {
    actors: [add, add, work, work, retry].map((actor) => (io, stage) => actor(io, stage, referee)),
    ...finishing({ unfinished }),
  };
}
