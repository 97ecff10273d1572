import { createHmac, timingSafeEqual } from 'node:crypto';
import { type LoginForm, refused, type Signature } from '../logins.ts';
import type { Frame } from './frame.ts';

const DIGEST_BYTES = 20;
/** Clients up to RocketMQ 4.9.3 add this field after they have signed. */
const LATE_FIELD = '_UNIQUE_KEY_QUERY';
const LAST_VERSION_WITH_LATE_FIELD = 399;

export const REMOTING_LOGIN: LoginForm<Frame> = {
  credentialsOption: 'AclClientRPCHook in Java, WithCredentials in Go, setSessionCredentials in C++',
  tlsOption: 'setUseTLS(true) in Java',
  signatureOf,
};

/** Each request is signed: the values of its fields in the order of their names, and then its body. */
function signatureOf({ fields, body, version }: Frame): Signature | null {
  const { AccessKey: user = '', Signature: text = '' } = fields;
  if (user === '') return null;
  const given = Buffer.from(text, 'base64');
  if (given.length !== DIGEST_BYTES)
    throw refused(user, 'the request has an access key, but no signature of the form HmacSHA1');
  const names = Object.keys(fields).filter((name) => name !== 'Signature');
  const fits = (secret: string, signed: readonly string[]): boolean => {
    const values = signed.toSorted().map((name) => fields[name]);
    return timingSafeEqual(createHmac('sha1', secret).update(values.join('')).update(body).digest(), given);
  };
  const earlier =
    version <= LAST_VERSION_WITH_LATE_FIELD && LATE_FIELD in fields
      ? names.filter((name) => name !== LATE_FIELD)
      : null;
  return { user, fits: (secret) => fits(secret, names) || (earlier !== null && fits(secret, earlier)) };
}
