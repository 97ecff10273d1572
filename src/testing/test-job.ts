import type { ClientCore } from '../client/client-core.ts';
import { Expiry } from '../client/consuming/expiry.ts';
import { type WorkOptions, workerOptions } from '../client/jobs/job-options.ts';
import { ReceivedBatch } from '../client/messages/message.ts';
import { guardedOnError, Recipient } from '../client/messages/recipient.ts';
import { asGiven, type Field, list, refused } from '../client/options/field.ts';
import { Shape } from '../client/options/shape.ts';
import { PopHandlers } from '../client/pop/pop-handlers.ts';
import { PopReceipts } from '../client/pop/pop-receipts.ts';
import {
  type JobHandler,
  type PopConsumerOptions,
  type PopSettings,
  popSettings,
  type TagHandlers,
} from '../client/pop/pop-settings.ts';
import { PoppedDelivery } from '../client/pop/popped-delivery.ts';
import { PoppedMessage } from '../client/pop/popped-message.ts';
import { byTag } from '../client/pop/tag-handlers.ts';
import { POP_ATTEMPTS } from '../client/pop/tag-options.ts';
import { bytesOf, checkFields, MESSAGE, propertyList, withoutObject } from '../client/producing/message-checks.ts';
import { noteJsonOf } from '../client/results/note-json.ts';
import { ReceiptNotes } from '../client/results/receipt-notes.ts';
import { KEEP_RESULT } from '../client/results/result-options.ts';
import { nameOf } from '../client/typed/typed-topic.ts';
import type { AnyMessage, ErrorListener, JobContext, Message } from '../client/types.ts';
import { nodeIo } from '../io/node/io.ts';
import { MessageIdGenerator } from '../protocol/message-id.ts';
import { type PropertyList, resultProperties } from '../protocol/properties.ts';
import { encodeBatch } from '../protocol/record-batch-encoder.ts';
import { RecordingCore } from './recording-core.ts';
import type { TestedAttempt, TestJob } from './test-job-types.ts';

const BROKER_NAME = 'test';
const RECEIPT = { queueId: 0, offset: 0, checkpoint: 1 } as const;

/** Checked when it is encoded. */
const ENCODED: Field = { allowed: 'any value', read: (value) => value };

const TEST_JOB = new Shape<TestJob>(
  'jobs of testJob()',
  {
    body: ENCODED,
    topic: MESSAGE.fields.topic,
    tag: MESSAGE.fields.tag,
    orderingKey: MESSAGE.fields.orderingKey,
    keys: MESSAGE.fields.keys,
    properties: MESSAGE.fields.properties,
    keepResult: KEEP_RESULT,
    attempt: POP_ATTEMPTS,
    lastProgress: ENCODED,
    earlier: list(asGiven('an outcome'), 'outcomes like { msgId, state, result }'),
  },
  {
    known: {
      data: 'body',
      progress: 'lastProgress',
      after: 'earlier',
      maxAttempts: 'the third argument, the options of work()',
    },
  },
);

/**
 * Runs one attempt at a job with the code of a real worker, but without a broker. It also resolves if the handler
 * throws.
 * @param handler a function, or functions by tag, as for work() @param options as for work()
 * @throws LedgerError BAD_REQUEST, BAD_NAME, INVALID_BODY if add() or work() would refuse the arguments
 */
export function testJob<Data = unknown, Reply = unknown>(
  handler: JobHandler<Data, Reply> | TagHandlers<Data, Reply>,
  job?: TestJob,
  options?: WorkOptions<Data>,
): Promise<TestedAttempt>;
/** For handlers whose tags have different types. */
export function testJob(handlers: TagHandlers<never>, job?: TestJob, options?: WorkOptions): Promise<TestedAttempt>;
export async function testJob(work: unknown, given: TestJob = {}, options: unknown = {}): Promise<TestedAttempt> {
  const job = { topic: 'test', body: {}, ...TEST_JOB.read(given) };
  const core = new RecordingCore(nodeIo(), noteJsonOf('progress', job.lastProgress));
  const ofWorker = { ...workerOptions(work, options), topic: job.topic, group: nameOf(job.topic) };
  const chosen = popSettings(ofWorker as PopConsumerOptions, () => undefined);

  let reported: Pick<TestedAttempt, 'error'> = {};
  const onError: ErrorListener = guardedOnError(core, (...report) => {
    reported = { error: report[0] };
    chosen.onError(...report);
  });
  const settings = { ...chosen, onError };
  const handler = handlerOf(core, settings);
  const popped = poppedOf(core, settings, job);

  const expiry = new Expiry(core, settings.group, undefined);
  const worker = new PopHandlers(
    core.io,
    settings,
    (_messages, context) => handler(popped, context as JobContext),
    expiry,
  );
  worker.add([popped]);
  await worker.idle();
  worker.close();
  worker.abandon();

  const { state } = core.recorded;
  // The request that should have ended the attempt was not valid.
  if (state === undefined) throw reported.error;
  return { ...core.recorded, ...reported, state };
}

function handlerOf({ router }: ClientCore, { handler, handlers, batchHandler, onError }: PopSettings): JobHandler {
  if (handler !== undefined) return handler;
  if (handlers !== undefined)
    return byTag(new Map(Object.entries(handlers)), router.logTimes, onError, () => undefined);
  throw refused('the handler', 'a function, or functions by tag (test a batchHandler with startTestBroker())', {
    batchHandler,
  });
}

function poppedOf(core: ClientCore, { group, typedTopics, onError }: PopSettings, job: TestJob): PoppedMessage {
  const { keepResult = false, attempt = 1, earlier = [], lastProgress: _, ...fields } = job;
  const message = withoutObject(fields as AnyMessage);
  const batch = batchOf(core, message, resultProperties(keepResult, group));
  batch.recipient = new Recipient(core, typedTopics);

  const receipts = new PopReceipts(core, group, message.topic, BROKER_NAME);
  receipts.notes = new ReceiptNotes(core, { group, topic: message.topic, brokerName: BROKER_NAME }, receipts, onError);

  const popped = new PoppedMessage(batch, new PoppedDelivery(attempt - 1, RECEIPT, receipts));
  popped.earlierJobs = { outcomes: async () => [...earlier] };
  return popped;
}

function batchOf({ io }: ClientCore, message: Message, reserved: PropertyList): ReceivedBatch {
  checkFields(message);
  const { topic, tag, keys, orderingKey: shardingKey } = message;
  const properties = [...reserved, ...propertyList(message.properties ?? {})];
  const nowMs = io.clock.wallMs();

  const header = {
    producerId: 0,
    producerEpoch: 0,
    firstSequence: 0,
    idHigh: new MessageIdGenerator(io.random).high,
    idLow: 0,
  };
  const { bytes } = encodeBatch(
    [{ body: bytesOf(message.body), bornTimeMs: nowMs, tag, keys, shardingKey, properties }],
    header,
  );
  return new ReceivedBatch(bytes, { topic, brokerName: BROKER_NAME, queueId: RECEIPT.queueId }, RECEIPT.offset, nowMs);
}
