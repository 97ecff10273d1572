import { AssumeRoleWithWebIdentityCommand, STSClient } from '@aws-sdk/client-sts';
import { type HttpCall, httpCall } from '../http-call.ts';
import { readSecretFile } from '../secret-file.ts';
import { agentFor, containerUrl, type Environment, stsUrl } from './endpoints.ts';
import { inWords, refusalOf, sdkSettings } from './sdk.ts';

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

interface Fetched extends Credentials {
  /** ISO time; missing: they do not expire. */
  readonly expiration?: string | undefined;
}

/** Temporary credentials are fetched again this long before they expire. */
const RENEW_BEFORE_MS = 5 * 60_000;
/** A file is read again after this time, so that its keys can be replaced. No source is asked more often. */
const MIN_KEEP_MS = 10_000;
const LIMITS = { maxBytes: 64 * 1024, timeoutMs: 10_000 };

/**
 * Credentials from exactly one source. No other is tried. `container` and `instance` ask a service only if the
 * environment points to it, and never through a proxy. The SDK's providers for these two would choose an address.
 */
export class CredentialSource {
  readonly #fetch: () => Promise<Fetched>;
  #current: Promise<Credentials> | null = null;
  #untilMs = 0;

  /** @param source one of CREDENTIAL_SOURCES */
  constructor(source: string, region: string, env: Environment) {
    this.#fetch = async (): Promise<Fetched> => {
      try {
        const fetched = await fetchFrom(source, region, env);
        if (!fetched.accessKeyId || !fetched.secretAccessKey)
          throw new Error('an access key id and a secret access key are needed');
        return fetched;
      } catch (error) {
        throw new Error(`no credentials from ${source}: ${(error as Error).message}`, { cause: error });
      }
    };
  }

  get(): Promise<Credentials> {
    if (this.#current !== null && Date.now() < this.#untilMs) return this.#current;
    this.#untilMs = Number.POSITIVE_INFINITY;
    this.#current = this.#fetch();
    this.#current.then(
      ({ expiration = '' }: Fetched) => {
        this.#untilMs = Math.max(Date.now() + MIN_KEEP_MS, (Date.parse(expiration) || 0) - RENEW_BEFORE_MS);
      },
      () => this.forget(),
    );
    return this.#current;
  }

  /** The store has refused the credentials. */
  forget(): void {
    this.#current = null;
  }
}

function fetchFrom(source: string, region: string, env: Environment): Fetched | Promise<Fetched> {
  if (source.startsWith('file:'))
    return fromFile(readSecretFile(source.slice('file:'.length)), env['AWS_PROFILE'] ?? 'default');
  if (source === 'web-identity') return fromWebIdentity(region, env);
  if (source === 'container') return fromContainer(env);
  if (source === 'instance') return fromInstance(env);
  return {
    accessKeyId: variable(env, 'AWS_ACCESS_KEY_ID'),
    secretAccessKey: variable(env, 'AWS_SECRET_ACCESS_KEY'),
    sessionToken: env['AWS_SESSION_TOKEN']?.trim() || undefined,
  };
}

function variable(env: Environment, name: string): string {
  const value = env[name]?.trim() ?? '';
  if (value === '') throw new Error(`set the environment variable ${name}`);
  return value;
}

/** Reads AWS's credentials file, or lines that set AWS's environment variables. */
function fromFile(text: string, profile: string): Fetched {
  const values = new Map<string, string>();
  let isChosen = true;
  for (const line of text.split('\n').map((each) => each.trim())) {
    const [, section] = /^\[\s*(?:profile\s+)?(.*?)\s*\]$/.exec(line) ?? [];
    if (section !== undefined) isChosen = section === profile;
    const [, name, , value = ''] = /^(?:export\s+)?(\w+)\s*=\s*(["']?)(.*)\2$/.exec(line) ?? [];
    if (name !== undefined && isChosen) values.set(name.toLowerCase(), value);
  }
  const accessKeyId = values.get('aws_access_key_id');
  const secretAccessKey = values.get('aws_secret_access_key');
  if (accessKeyId === undefined || secretAccessKey === undefined)
    throw new Error(
      `write the lines aws_access_key_id=… and aws_secret_access_key=… into the file, at its top or below [${profile}]`,
    );
  return { accessKeyId, secretAccessKey, sessionToken: values.get('aws_session_token') };
}

async function fromWebIdentity(region: string, env: Environment): Promise<Fetched> {
  const command = new AssumeRoleWithWebIdentityCommand({
    RoleArn: variable(env, 'AWS_ROLE_ARN'),
    RoleSessionName: env['AWS_ROLE_SESSION_NAME'] ?? 'ledgermq',
    WebIdentityToken: readSecretFile(variable(env, 'AWS_WEB_IDENTITY_TOKEN_FILE')),
  });
  const url = stsUrl(region, env);
  const agent = agentFor(url, env);

  try {
    const { Credentials: issued } = await new STSClient(sdkSettings({ url, agent, ...LIMITS })).send(command);
    return {
      accessKeyId: issued?.AccessKeyId ?? '',
      secretAccessKey: issued?.SecretAccessKey ?? '',
      sessionToken: issued?.SessionToken,
      expiration: issued?.Expiration?.toISOString(),
    };
  } catch (error) {
    const refusal = refusalOf(error as Error);
    throw refusal === null ? unreachable(url, error as Error) : new Error(`${url.origin} answers ${inWords(refusal)}`);
  } finally {
    agent.destroy();
  }
}

async function fromContainer(env: Environment): Promise<Fetched> {
  const url = containerUrl(env);
  const tokenFile = env['AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE'];
  const token = tokenFile ? readSecretFile(tokenFile) : env['AWS_CONTAINER_AUTHORIZATION_TOKEN'];
  return fromJson(await ask({ method: 'GET', url, headers: token ? { authorization: token } : {} }));
}

async function fromInstance(env: Environment): Promise<Fetched> {
  const service = variable(env, 'AWS_EC2_METADATA_SERVICE_ENDPOINT');
  const lifetime = { 'x-aws-ec2-metadata-token-ttl-seconds': '60' };
  const token = await ask({ method: 'PUT', url: new URL('/latest/api/token', service), headers: lifetime });
  const headers = { 'x-aws-ec2-metadata-token': token };
  const roles = new URL('/latest/meta-data/iam/security-credentials/', service);
  const role = await ask({ method: 'GET', url: roles, headers });
  return fromJson(await ask({ method: 'GET', url: new URL(encodeURIComponent(role.trim()), roles), headers }));
}

function fromJson(json: string): Fetched {
  let fields: Readonly<Record<string, string | undefined>>;
  try {
    fields = JSON.parse(json);
  } catch {
    // The parser's message would quote the text, which may have a secret.
    throw new Error('the answer is not JSON');
  }
  const { AccessKeyId = '', SecretAccessKey = '', Token, Expiration } = fields;
  return { accessKeyId: AccessKeyId, secretAccessKey: SecretAccessKey, sessionToken: Token, expiration: Expiration };
}

async function ask(call: Omit<HttpCall, 'maxBytes' | 'timeoutMs'>): Promise<string> {
  const { status, body } = await httpCall({ ...call, ...LIMITS }).catch((error: Error) => {
    throw unreachable(call.url, error);
  });
  if (status !== 200) throw new Error(`${call.url.origin} answers ${status}`);
  return body.toString();
}

/** The caller's message names only the store, which may well be reachable. */
function unreachable(url: URL, cause: NodeJS.ErrnoException): Error {
  const remedy = 'check that firewalls and network policies admit this address';
  return new Error(`cannot ask ${url.origin}: ${cause.message || cause.code}; ${remedy}`, { cause });
}
