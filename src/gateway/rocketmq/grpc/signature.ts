import { createHmac, timingSafeEqual } from 'node:crypto';
import type { GrpcCall } from '../../../io/grpc.ts';
import type { GatewayCluster } from '../cluster.ts';
import { type GatewayLogins, type LoginForm, RefusedLogin, refused, type Signature } from '../logins.ts';
import { Code } from './definition/rocketmq-v2_pb.ts';
import { RefusedRequest } from './status.ts';

/** Some clients write region and service behind the access key. The hexadecimal digits are in upper or lower case. */
const AUTHORIZATION =
  /^MQv2-HMAC-SHA1 Credential=([^,/]*)[^,]*, *SignedHeaders=x-mq-date-time, *Signature=([\da-f]{40})$/i;
const COMPACT_TIME = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/;
/** The form of the client for Rust, with the offset of its zone. */
const RFC_3339_TIME = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$/i;
/** Characters of a time that an error repeats. */
const MAX_QUOTED = 64;
/**
 * The clients for Java and Python write the time of their own zone, up to 14 hours ahead of UTC. So a signature is
 * valid for a day.
 */
const MAX_OFFSET_MS = 15 * 3_600_000;

const GRPC_LOGIN: LoginForm<GrpcCall> = {
  credentialsOption: 'sessionCredentials',
  tlsOption: 'sslEnabled, enableSsl',
  signatureOf,
};
const CODES: Readonly<Record<RefusedLogin['kind'], Code>> = {
  denied: Code.UNAUTHORIZED,
  full: Code.TOO_MANY_REQUESTS,
  early: Code.INTERNAL_SERVER_ERROR,
};

/** The cluster, with the login of the client that makes this call. @throws RefusedRequest */
export async function clusterOfCall(logins: GatewayLogins, call: GrpcCall): Promise<GatewayCluster> {
  try {
    return await logins.clusterOf(call, call, GRPC_LOGIN);
  } catch (error) {
    throw error instanceof RefusedLogin ? new RefusedRequest(CODES[error.kind], error.message) : error;
  }
}

/** Clients sign the time of each call with their secret. */
function signatureOf(call: Pick<GrpcCall, 'metadata'>, nowMs: number): Signature | null {
  const authorization = call.metadata('authorization') ?? '';
  if (authorization === '') return null;
  const [, user, digest] = AUTHORIZATION.exec(authorization) ?? [];
  if (user === undefined || digest === undefined)
    throw refused(
      '',
      'the field authorization has another form than RocketMQ clients of version 5 give it (MQv2-HMAC-SHA1 …)',
    );
  // Some clients also sign if they have no credentials.
  if (user === '') return null;
  const dateTime = call.metadata('x-mq-date-time') ?? '';
  checkTime(user, dateTime, nowMs);
  const given = Buffer.from(digest, 'hex');
  return { user, fits: (secret) => timingSafeEqual(createHmac('sha1', secret).update(dateTime).digest(), given) };
}

function checkTime(user: string, text: string, nowMs: number): void {
  const signedMs = timeOf(text);
  if (Math.abs(signedMs - nowMs) <= MAX_OFFSET_MS) return;
  const signed = `the client signed the time ${JSON.stringify(text.slice(0, MAX_QUOTED))}`;
  const now = new Date(nowMs).toISOString();
  const compactNow = now.replace(/\.\d+|[:-]/g, '');
  if (Number.isNaN(signedMs))
    throw refused(
      user,
      'the signed time has an unknown form',
      `${signed}; x-mq-date-time must have the form ${compactNow} or ${now}`,
    );
  throw refused(
    user,
    'the clock of the client is wrong',
    `${signed}, and for the broker it is ${compactNow} (UTC): correct the clock of the client`,
  );
}

/** @returns NaN if the text has an unknown form */
function timeOf(text: string): number {
  const full = text.replace(COMPACT_TIME, '$1-$2-$3T$4:$5:$6Z');
  return RFC_3339_TIME.test(full) ? Date.parse(full) : Number.NaN;
}
