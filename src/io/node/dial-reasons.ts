import type { DialFailureKind } from '../net.ts';

const UNKNOWN_CA =
  'its certificate was issued by a CA that is not trusted here: name the file with the certificate of that CA in the option tls.ca or in the variable LEDGERMQ_CA_FILE';

const NO_TLS = 'it does not speak TLS: give ws://, not wss://';

/** Errors of a WebSocket client, and the probable mistake for each. */
const REASONS: readonly (readonly [pattern: RegExp, reason: string, kind?: DialFailureKind])[] = [
  [/ECONNREFUSED/, 'connection refused: nothing listens there', 'absent'],
  [/ENOTFOUND|EAI_AGAIN/, 'the host name is unknown'],
  [
    /CERT_HAS_EXPIRED/,
    'its certificate has expired, or the clock of this machine is wrong: the broker needs a new certificate',
    'unverified',
  ],
  [
    /CERT_NOT_YET_VALID/,
    'its certificate is not valid yet: the clock of this machine or of the CA is wrong',
    'unverified',
  ],
  // A signature fails if the file has another CA of the same name, for example the former one.
  [/SELF_SIGNED_CERT|UNABLE_TO_VERIFY_LEAF|UNABLE_TO_GET_ISSUER|CERT_SIGNATURE_FAILURE/, UNKNOWN_CA, 'unverified'],
  [
    /^(?!ERR_)\w*(?:CERT|INVALID_CA|INVALID_PURPOSE|PATH_LENGTH|UNSPECIFIED)\w* (.*)/,
    'its certificate cannot be verified: $1',
    'unverified',
  ],
  [/Unexpected server response: 426/, 'it requires TLS: give wss://, not ws://'],
  [
    /Unexpected server response: 400/,
    'the answer has status 400: a proxy does not pass the WebSocket upgrade on, or expects wss://, or the server is not a broker',
  ],
  [/Unexpected server response: (50[234])/, 'a proxy answers there with status $1: it reaches no broker'],
  [
    /Unexpected server response: (\d+)/,
    'an HTTP server that is not a broker answers there, with status $1: give the client port (7460 by default)',
  ],
  [/Expected HTTP|HPE_/, 'it does not speak HTTP: it may be a TLS port (wss://), or the port of the other brokers'],
  [/wrong version number|packet length too long|before secure TLS connection/, NO_TLS, 'unverified'],
  [
    /socket hang up|ECONNRESET/,
    'it ended the connection without an answer: it may be the port of the other brokers, not the client port',
  ],
  [/handshake has timed out|ETIMEDOUT/, 'it did not answer in time'],
];

interface DialError extends NodeJS.ErrnoException {
  /** With ERR_TLS_CERT_ALTNAME_INVALID: the name that was dialled, and the broker's certificate. */
  readonly host?: string;
  readonly cert?: { readonly subjectaltname?: string };
}

export interface DialFailure {
  readonly kind: DialFailureKind;
  /** For the user. */
  readonly reason: string;
}

export function failureOf(error: DialError): DialFailure {
  // If a name has several addresses, there is an error for each. The first one is reported.
  const first = error instanceof AggregateError ? ((error.errors[0] ?? error) as DialError) : error;
  const { code = '', message, host, cert } = first;
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID')
    return {
      kind: 'unverified',
      reason: `its certificate is not valid for ${host}, only for ${cert?.subjectaltname ?? 'no name'}: give such an address, or set the option tls.servername`,
    };
  const text = `${code} ${message}`;
  for (const [pattern, reason, kind = 'other'] of REASONS) {
    const match = pattern.exec(text);
    if (match !== null) return { kind, reason: reason.replace('$1', match[1] ?? '') };
  }
  return { kind: 'other', reason: message };
}
