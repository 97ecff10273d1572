import { promisify } from 'node:util';
import { constants, gzip } from 'node:zlib';
import { create, toBinary } from '@bufbuild/protobuf';
import type { GrpcCall } from '../../../io/grpc.ts';
import { Encoding, Language, MessageSchema } from './definition/rocketmq-v2_pb.ts';
import { digestOf, type IncomingMessage } from './incoming.ts';

const gzipped = promisify(gzip);

/** The default of gRPC libraries. The clients for Node.js and Rust keep it, and have no option for it. */
const MAX_ANSWER_BYTES = 4 * 1024 * 1024;
/** The tag and the length in front of the message in an answer. */
const FIELD_BYTES = 5;
/** The other fields of a message are much smaller, so smaller bodies need not be measured. */
const SMALL_BODY_BYTES = MAX_ANSWER_BYTES / 2;

export const TOO_LARGE = `RocketMQ's clients for Node.js and Rust cannot receive a message of more than ${MAX_ANSWER_BYTES} bytes, including its properties: read it with another client`;

/** Clients that limit the size of answers, by the metadata of their call. That for Node.js calls itself HTTP there. */
export function languageOf(call: Pick<GrpcCall, 'metadata'>): Language | undefined {
  const name = call.metadata('x-mq-language');
  if (name === 'HTTP' || name === 'NODE_JS') return Language.NODE_JS;
  return name === 'RUST' ? Language.RUST : undefined;
}

/**
 * Returns a message in a form that the client can receive. One answer that is too large makes it drop the whole stream,
 * with all other messages in it.
 * @param otherBytes size of the answer's other fields
 * @returns null if there is no such form
 */
export async function fitted(
  message: IncomingMessage,
  language: Language | undefined,
  otherBytes = 0,
): Promise<IncomingMessage | null> {
  const isLimited = language === Language.NODE_JS || language === Language.RUST;
  if (!isLimited || message.body.length < SMALL_BODY_BYTES || fits(message, otherBytes)) return message;
  // It would give the compressed bytes to the application.
  if (language === Language.RUST) return null;
  const body = await gzipped(message.body, { level: constants.Z_BEST_SPEED });
  const systemProperties = { ...message.systemProperties, bodyEncoding: Encoding.GZIP, bodyDigest: digestOf(body) };
  const compressed = { ...message, body, systemProperties };
  return fits(compressed, otherBytes) ? compressed : null;
}

function fits(message: IncomingMessage, otherBytes: number): boolean {
  return toBinary(MessageSchema, create(MessageSchema, message)).length + FIELD_BYTES + otherBytes <= MAX_ANSWER_BYTES;
}
