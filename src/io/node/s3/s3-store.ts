import { createHash } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import type { Agent, OutgoingHttpHeaders } from 'node:http';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { assert } from '../../../base/assert.ts';
import { printable } from '../../../base/printable.ts';
import {
  BUCKET_IN_HOST,
  bucketOf,
  MAX_OBJECT_BYTES,
  type ObjectStore,
  type StoreAddress,
  StoreError,
} from '../../object-store.ts';
import { CredentialSource, type Credentials } from './credentials.ts';
import { agentFor, bucketUrl, type Environment, proxyVariable } from './endpoints.ts';
import { type HttpAnswer, type HttpCall, httpCall, xmlTexts } from './http-call.ts';

/** The part of `aws4` that is used. The package has no types. */
interface Signer {
  sign(
    request: {
      method: string;
      host: string;
      path: string;
      service: 's3';
      region: string;
      headers: OutgoingHttpHeaders;
    },
    credentials: Credentials,
  ): { readonly headers: OutgoingHttpHeaders };
}

interface S3Request extends Pick<HttpCall, 'method' | 'body' | 'headers'> {
  /** Below the bucket, with the query. */
  readonly path: string;
}

export interface Retries {
  /**
   * Pauses before further attempts. Until the server has answered once, only the first two are used: its address may be
   * wrong.
   */
  readonly pausesMs: readonly number[];
  onPause?(problem: string): void;
}

const TIMEOUT_MS = 30_000;
/**
 * Pauses before further attempts after a failure that may pass. A broker then reports it, and begins again by itself.
 */
const RETRY_MS = [100, 1_000];
/** For a command, which would lose hours of work: about two minutes. */
export const PATIENT_RETRY_MS: readonly number[] = [
  100, 500, 1_000, 2_000, 4_000, 8_000, 15_000, 30_000, 30_000, 30_000,
];
const PASSING_CODES = [
  'ExpiredToken',
  'RequestTimeout',
  'BadDigest',
  'SlowDown',
  'OperationAborted',
  'ConditionalRequestConflict',
];
const MAX_QUOTED = 300;
/** More names than a segment can have chunks. */
const MAX_LISTED = 1_000_000;

const WRONG_CREDENTIALS = 'correct the credentials';
const WRONG_ENDPOINT = `check the endpoint; if its host name needs the bucket, write https://${BUCKET_IN_HOST}.HOST`;
const WRONG_REGION = 'give the region of the bucket';
const NO_CONDITIONS = 'it lacks conditional writes (If-None-Match), so it is unfit for a standby; use another store';
const REMEDIES: Readonly<Record<string, string>> = {
  InvalidAccessKeyId: WRONG_CREDENTIALS,
  SignatureDoesNotMatch: WRONG_CREDENTIALS,
  InvalidToken: WRONG_CREDENTIALS,
  ExpiredToken: 'renew the credentials',
  AccessDenied: 'check the credentials, and allow them s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject',
  NoSuchBucket: 'create the bucket, or correct its name',
  PermanentRedirect: WRONG_REGION,
  AuthorizationHeaderMalformed: WRONG_REGION,
  RequestTimeTooSkewed: "correct this machine's clock",
  InvalidObjectState: 'a lifecycle rule has moved the object to cold storage; bring it back first',
};

/** Percent-encoding as signatures need it. */
const encoded = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (mark) => `%${mark.charCodeAt(0).toString(16)}`);

/** Node's errors quote the URL of a proxy. */
const withoutLogins = (text: string): string => text.replace(/\/\/\S*@/g, '//');

/** The server's own words come first: a code such as AccessDenied has many causes. */
function describeRefusal(status: number, code: string, body: string, isConditional: boolean): string {
  const message = xmlTexts(body, 'Message')[0] ?? (code === '' ? body.replace(/<[^>]*>/g, ' ') : '');
  const quoted = message.replace(/\s+/g, ' ').trim().slice(0, MAX_QUOTED);
  const usual = code === '' && status < 500 ? WRONG_ENDPOINT : REMEDIES[code];
  const remedy = isConditional && status === 501 ? NO_CONDITIONS : usual;
  const answer = [status, code, quoted && `"${quoted}"`].filter((part) => part !== '').join(' ');
  return `the store answers ${answer}${remedy === undefined ? '' : `; ${remedy}`}`;
}

/** A prefix in a bucket of S3, or of a compatible server. */
export class S3Store implements ObjectStore {
  readonly url: string;
  readonly #signer = createRequire(import.meta.url)('aws4') as Signer;
  /** URL of the bucket, without a slash at its end. */
  readonly #bucketUrl: string;
  readonly #prefix: string;
  readonly #region: string;
  readonly #credentials: CredentialSource;
  readonly #agent: Agent;
  /** For messages. */
  readonly #server: string;
  readonly #retries: Retries;
  readonly #closing = new AbortController();
  #hasAnswered = false;

  /** @param address one for which addressProblem() is null @throws StoreError if a variable is wrong */
  constructor(address: StoreAddress, env: Environment, retries: Retries = { pausesMs: RETRY_MS }) {
    const place = bucketOf(address.url);
    assert(place !== null, 'the URL names a bucket');
    const { bucket, prefix } = place;
    const region = address.region || env['AWS_REGION'] || env['AWS_DEFAULT_REGION'] || 'us-east-1';
    this.url = `s3://${bucket}/${prefix}`.slice(0, -1);
    this.#bucketUrl = bucketUrl(bucket, address.endpoint, region, env);
    this.#prefix = prefix;
    this.#region = region;
    this.#credentials = new CredentialSource(address.credentials, region, env);
    const url = new URL(this.#bucketUrl);
    const proxy = proxyVariable(url, env);
    this.#agent = agentFor(url, env);
    this.#server = proxy === undefined ? url.origin : `${url.origin} (${proxy} is set)`;
    this.#retries = retries;
    setMaxListeners(0, this.#closing.signal);
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    await this.#call('write', name, { method: 'PUT', path: this.#pathOf(name), body: bytes });
  }

  async create(name: string, bytes: Uint8Array): Promise<boolean> {
    const request = {
      method: 'PUT',
      path: this.#pathOf(name),
      body: bytes,
      headers: { 'if-none-match': '*' },
    } as const;
    return (await this.#call('write', name, request)) !== null;
  }

  get(name: string): Promise<Uint8Array | null> {
    return this.#call('read', name, { method: 'GET', path: this.#pathOf(name) });
  }

  async list(folder: string, after = ''): Promise<string[]> {
    const prefix = folder === '' ? this.#prefix : `${this.#prefix}${folder}/`;
    const names = new Set<string>();
    let token: string | undefined;
    do {
      const from = token ? `&continuation-token=${encoded(token)}` : after && `&start-after=${encoded(prefix + after)}`;
      const path = `/?list-type=2&delimiter=%2F&prefix=${encoded(prefix)}${from}`;
      const xml = (await this.#call('list', folder, { method: 'GET', path }))?.toString() ?? '';
      if (!xml.includes('</ListBucketResult>'))
        throw this.#error('list', folder, `the answer is not that of S3; ${WRONG_ENDPOINT}`);
      for (const key of [...xmlTexts(xml, 'Key'), ...xmlTexts(xml, 'Prefix')])
        names.add(key.slice(prefix.length).replace(/\/$/, ''));
      if (names.size > MAX_LISTED)
        throw this.#error('list', folder, `it has more than ${MAX_LISTED} objects, so it is not an archive's`);
      token = xmlTexts(xml, 'IsTruncated')[0] === 'true' ? xmlTexts(xml, 'NextContinuationToken')[0] : undefined;
    } while (token);
    // The answer repeats the prefix that was asked for, which is the empty name here.
    return [...names].sort().filter((name) => name > after);
  }

  async delete(name: string): Promise<void> {
    await this.#call('delete', name, { method: 'DELETE', path: this.#pathOf(name) });
  }

  close(): void {
    this.#closing.abort();
    this.#agent.destroy();
  }

  #pathOf(name: string): string {
    return `/${`${this.#prefix}${name}`.split('/').map(encoded).join('/')}`;
  }

  /** @returns the answer's body; null if the object is missing, or if the condition of a write is not met */
  async #call(verb: string, name: string, request: S3Request): Promise<Buffer | null> {
    for (let attempt = 0; ; attempt++) {
      const answer = await this.#send(request).catch((error: NodeJS.ErrnoException) => error);
      this.#hasAnswered ||= !(answer instanceof Error);
      let problem: string;
      let mayPass = true;
      if (answer instanceof Error) problem = withoutLogins(answer.message) || String(answer.code);
      else if (answer.status >= 200 && answer.status < 300) return answer.body;
      else {
        const xml = answer.body.toString('utf8', 0, 4_096);
        const [code = ''] = xmlTexts(xml, 'Code');
        if (request.method === 'PUT' ? answer.status === 412 && request.headers : code === 'NoSuchKey') return null;
        if (answer.status === 403 || code === 'ExpiredToken') this.#credentials.forget();
        problem = describeRefusal(answer.status, code, xml, request.headers !== undefined);
        mayPass =
          (answer.status >= 500 && answer.status !== 501) || answer.status === 429 || PASSING_CODES.includes(code);
        // Further attempts would not renew credentials that the first ones have not.
        if (code === 'ExpiredToken' && attempt >= RETRY_MS.length) mayPass = false;
      }
      const { signal } = this.#closing;
      const error = this.#error(verb, name, problem);
      const pauseMs = this.#hasAnswered || attempt < RETRY_MS.length ? this.#retries.pausesMs[attempt] : undefined;
      if (!mayPass || pauseMs === undefined || signal.aborted) throw error;
      this.#retries.onPause?.(error.message);
      // Requests that were refused together must not return together.
      await sleep(pauseMs * (0.5 + Math.random()), undefined, { signal }).catch(() => Promise.reject(error));
    }
  }

  async #send({ method, path, body, headers: conditions }: S3Request): Promise<HttpAnswer> {
    const url = new URL(`${this.#bucketUrl}${path}`);
    // The signed MD5 protects the body. Not every server checks a SHA-256, and buckets with an object lock demand the
    // MD5.
    const ofBody = body && {
      'content-length': body.length,
      'content-md5': createHash('md5').update(body).digest('base64'),
      'x-amz-content-sha256': 'UNSIGNED-PAYLOAD',
    };
    const { headers } = this.#signer.sign(
      {
        method,
        host: url.host,
        path: `${url.pathname}${url.search}`,
        service: 's3',
        region: this.#region,
        headers: { ...ofBody, ...conditions },
      },
      await this.#credentials.get(),
    );
    if (this.#closing.signal.aborted) throw new Error('the store is closed');
    return await httpCall({
      method,
      url,
      headers,
      body,
      agent: this.#agent,
      maxBytes: MAX_OBJECT_BYTES,
      timeoutMs: TIMEOUT_MS,
    });
  }

  #error(verb: string, name: string, problem: string): StoreError {
    return new StoreError(`cannot ${verb} ${this.url}/${name} at ${this.#server}: ${printable(problem)}`);
  }
}
