import type { Agent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { BUCKET_IN_HOST, endpointProblem, StoreError } from '../../object-store.ts';
import { httpModule } from '../http-module.ts';
import { familyOf, NetworkList, networkOf } from '../networks.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** ECS gives its tasks only a path at this address. */
const ECS_AGENT = 'http://169.254.170.2';

const awsDomain = (region: string): string => (region.startsWith('cn-') ? 'amazonaws.com.cn' : 'amazonaws.com');

const firstSet = (env: Environment, ...names: string[]): string | undefined => names.find((name) => env[name]?.trim());

/**
 * @param endpoint '': that of the environment, else AWS
 * @returns a URL without a slash at its end
 * @throws StoreError
 */
export function bucketUrl(bucket: string, endpoint: string, region: string, env: Environment): string {
  const variable = endpoint === '' ? firstSet(env, 'AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL') : undefined;
  // AWS's certificate does not cover a host name that begins with a bucket with dots.
  const atAws = `https://${bucket.includes('.') ? '' : `${BUCKET_IN_HOST}.`}s3.${region}.${awsDomain(region)}`;
  const chosen = variable === undefined ? endpoint || atAws : (env[variable] as string).trim();
  const problem = variable === undefined ? null : endpointProblem(chosen, variable);
  if (problem !== null) throw new StoreError(problem);
  const { origin } = new URL(chosen.replace(BUCKET_IN_HOST, bucket));
  return chosen.includes(BUCKET_IN_HOST) ? origin : `${origin}/${bucket}`;
}

export const stsUrl = (region: string, env: Environment): URL =>
  new URL(env['AWS_ENDPOINT_URL_STS'] || env['AWS_ENDPOINT_URL'] || `https://sts.${region}.${awsDomain(region)}`);

/** Where a container gets its credentials. @throws Error unless the environment says so */
export function containerUrl(env: Environment): URL {
  const full = env['AWS_CONTAINER_CREDENTIALS_FULL_URI']?.trim();
  const path = env['AWS_CONTAINER_CREDENTIALS_RELATIVE_URI']?.trim();
  if (full) return new URL(full);
  if (path?.startsWith('/')) return new URL(`${ECS_AGENT}${path}`);
  throw new Error('set the environment variable AWS_CONTAINER_CREDENTIALS_FULL_URI; on ECS, give the task a role');
}

const exemptions = (env: Environment): string[] => (env['no_proxy'] || env['NO_PROXY'] || '').split(/[\s,]+/);

/**
 * Node's agent does not know networks like 10.0.0.0/8. As in curl and Go, they match an address in the URL; a name is
 * not resolved.
 */
function isInExemptNetwork({ hostname }: URL, env: Environment): boolean {
  const address = hostname.replace(/^\[(.*)\]$/, '$1');
  return (
    familyOf(address) !== null &&
    new NetworkList(exemptions(env).flatMap((entry) => networkOf(entry) ?? [])).has(address)
  );
}

/**
 * The variable that names a proxy for this URL's protocol; undefined if none does, or if NO_PROXY has the URL's
 * network.
 */
export function proxyVariable(url: URL, env: Environment): string | undefined {
  if (isInExemptNetwork(url, env)) return undefined;
  return url.protocol === 'https:'
    ? firstSet(env, 'https_proxy', 'HTTPS_PROXY')
    : firstSet(env, 'http_proxy', 'HTTP_PROXY');
}

/** Connects through the environment's proxy, unless NO_PROXY has the host. @throws StoreError */
export function agentFor(url: URL, env: Environment): Agent {
  const AgentClass = url.protocol === 'https:' ? HttpsAgent : httpModule().Agent;
  const variable = proxyVariable(url, env);
  if (variable === undefined) return new AgentClass({ keepAlive: true });
  const given = (env[variable] as string).trim();
  const proxy = given.includes('://') ? given : `http://${given}`;
  // The value may have a password, so it is not shown.
  if (!/^https?:/.test(proxy) || !URL.canParse(proxy))
    throw new StoreError(`${variable} must be like http://HOST:PORT or http://USER:PASSWORD@HOST:PORT`);
  // For curl and AWS's tools, a name also stands for its subdomains. Node needs a dot for that.
  const direct = exemptions(env).flatMap((name) => (/^[a-z]/i.test(name) ? [name, `.${name}`] : name));
  return new AgentClass({ keepAlive: true, proxyEnv: { [variable]: proxy, NO_PROXY: direct.join() } });
}
