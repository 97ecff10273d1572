import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { openArchive } from '../../../src/cli/input/archive-flags.ts';
import { resolveConfig } from '../../../src/config.ts';
import { DirectoryStore } from '../../../src/io/node/directory-store.ts';
import { httpCall } from '../../../src/io/node/http-call.ts';
import { CredentialSource } from '../../../src/io/node/s3/credentials.ts';
import { bucketUrl, containerUrl, type Environment, proxyVariable } from '../../../src/io/node/s3/endpoints.ts';
import { S3Store } from '../../../src/io/node/s3/s3-store.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

type Respond = (request: IncomingMessage, body: string) => readonly [status: number, body: string];

/** @returns the origin of a server on loopback */
async function serve(respond: Respond): Promise<string> {
  const server = createServer(async (request, response) => {
    const [status, body] = respond(request, await text(request));
    response.writeHead(status, { connection: 'close' }).end(body);
  });
  return await listen(server);
}

async function listen(server: Server): Promise<string> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function file(content: string): string {
  const path = join(tempDisk().directory, 'file');
  writeFileSync(path, content);
  return path;
}

const KEYS = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' };
const TEMPORARY = { accessKeyId: 'id', secretAccessKey: 'secret', sessionToken: 'token' };
const asJson = (id = 'id'): string =>
  JSON.stringify({ AccessKeyId: id, SecretAccessKey: 'secret', Token: 'token', Expiration: '2200-01-01T00:00:00Z' });
const ASSUMED_ROLE = `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
  <AccessKeyId>id</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>token</SessionToken>
  <Expiration>2200-01-01T00:00:00Z</Expiration>
</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`;
const refusal = (code: string, message = ''): string =>
  `<Error><Code>${code}</Code>${message && `<Message>${message}</Message>`}</Error>`;
const page = (inner: string): string => `<ListBucketResult><Prefix>a&amp;b/f/</Prefix>${inner}</ListBucketResult>`;
const withoutQuery = (url = ''): string => url.replace(/\?.*/, '');
const s3At = (endpoint: string, credentials = 'env', env: Environment = KEYS): S3Store =>
  new S3Store({ url: 's3://bucket/a&b', endpoint, region: '', credentials }, env);

describe('a directory as a store', () => {
  test('lists objects and folders, hides interrupted writes, and removes a folder with its last object', async () => {
    const { directory } = tempDisk();
    const store = new DirectoryStore(directory);
    await store.put('a/b/one', Buffer.from('1'));
    await store.put('a/b/one', Buffer.from('2'));
    writeFileSync(join(directory, 'a/b/.12.tmp'), '');
    expect([await store.list(''), await store.list('a/b'), await store.list('none')]).toEqual([['a'], ['one'], []]);
    expect([String(await store.get('a/b/one')), await store.get('a/b/two')]).toEqual(['2', null]);
    await store.delete('a/b/one');
    await store.delete('a/b/one');
    expect(readdirSync(directory)).toEqual([]);
  });

  test('is not created: it may be a share that is not mounted', async () => {
    const path = join(tempDisk().directory, 'share');
    await expect(new DirectoryStore(path).put('a/b', Buffer.from('1'))).rejects.toThrow(
      `${path} is not a directory; create or mount it`,
    );
    mkdirSync(path);
    await new DirectoryStore(path).put('a/b', Buffer.from('1'));
  });
});

describe('S3', () => {
  test('a listing follows its pages', async () => {
    const endpoint = await serve(({ url = '' }) =>
      url.includes('continuation-token=x%2F%3D')
        ? [
            200,
            page('<IsTruncated>false</IsTruncated><CommonPrefixes><Prefix>a&#38;b/f/folder/</Prefix></CommonPrefixes>'),
          ]
        : [
            200,
            page(
              '<IsTruncated>true</IsTruncated><NextContinuationToken>x/=</NextContinuationToken><Contents><Key>a&amp;b/f/object</Key></Contents>',
            ),
          ],
    );
    expect(await s3At(endpoint).list('f')).toEqual(['folder', 'object']);
  });

  test('a listing keeps all folders of one CommonPrefixes, and ignores the times of objects', async () => {
    const folders = '<CommonPrefixes><Prefix>a&amp;b/f/1/</Prefix>\n<Prefix>a&amp;b/f/2/</Prefix></CommonPrefixes>';
    const object = '<Contents><Key>a&amp;b/f/3</Key><LastModified>2020-01-01 10:00</LastModified></Contents>';
    const endpoint = await serve(() => [200, page(`${folders}${object}<IsTruncated>false</IsTruncated>`)]);
    expect(await s3At(endpoint).list('f')).toEqual(['1', '2', '3']);
  });

  test('requests for objects have no query, and one that gets 408 is repeated', async () => {
    const requests: string[] = [];
    const store = s3At(await serve(({ method, url }) => [requests.push(`${method} ${url}`) === 1 ? 408 : 200, '']));
    await store.put('x', new Uint8Array(1));
    await store.get('x');
    await store.delete('x');
    expect(requests).toEqual(['PUT', 'PUT', 'GET', 'DELETE'].map((method) => `${method} /bucket/a%26b/x`));
  });

  test.for(['', '<NextContinuationToken/>', '<NextContinuationToken>same</NextContinuationToken>'])(
    'a cut listing that cannot be continued is an error: %j',
    async (token) => {
      const endpoint = await serve(() => [200, page(`<IsTruncated>true</IsTruncated>${token}`)]);
      await expect(s3At(endpoint).list('f')).rejects.toThrow('the listing is cut, and has no token for its next page');
    },
  );

  test('a server that is not S3 does not look like an empty archive', async () => {
    for (const answer of ['<html></html>', '', 'It works', '<ListBucketResult><IsTruncated>false</IsTruncated>'])
      await expect(s3At(await serve(() => [200, answer])).list('')).rejects.toThrow('the answer is not that of S3');
    await expect(s3At(await serve(() => [404, 'not found'])).get('x')).rejects.toThrow('answers 404');
  });

  test("a refusal has the server's own words", async () => {
    const endpoint = await serve(() => [403, refusal('AccessDenied', 'not authorized for kms:Decrypt')]);
    await expect(s3At(endpoint).get('x')).rejects.toThrow('403 AccessDenied "not authorized for kms:Decrypt"; check');
    await expect(s3At(await serve(() => [413, '<h1>Too\nlarge</h1>'])).get('x')).rejects.toThrow('413 "Too large"');
    await expect(s3At(await serve(() => [400, 'No <b>such'])).get('x')).rejects.toThrow('400 "No such"; check the');
  });

  test('a server without conditional writes is called unfit for a standby', async () => {
    const store = s3At(await serve(() => [501, refusal('NotImplemented')]));
    await expect(store.create('x', new Uint8Array(1))).rejects.toThrow(
      '501 NotImplemented; it lacks conditional writes',
    );
    await expect(store.put('x', new Uint8Array(1))).rejects.toThrow(/501 NotImplemented$/);
  });

  test('an upload is one plain request with its MD5, and no request asks for a newer checksum', async () => {
    const seen: { readonly headers: IncomingMessage['headers']; readonly body: string }[] = [];
    const store = s3At(
      await serve(({ headers }, body) => {
        seen.push({ headers, body });
        return [200, ''];
      }),
    );
    const body = 'x'.repeat(3 * 2 ** 20);

    await store.put('x', Buffer.from(body));
    await store.get('x');

    const md5 = createHash('md5').update(body).digest('base64');
    expect(seen[0]?.headers).toMatchObject({ 'content-md5': md5, 'content-length': String(body.length) });
    expect(seen[0]?.body === body).toBe(true);
    const names = seen.flatMap(({ headers }) => Object.keys(headers));
    expect(names.filter((name) => /checksum|trailer|encoding|expect|security-token/.test(name))).toEqual([]);
  });

  test.for<[number, string]>([
    [500, 'InternalError'],
    [503, 'SlowDown'],
    [409, 'ConditionalRequestConflict'],
    [403, 'RequestTimeTooSkewed'],
    [400, 'ExpiredToken'],
    [301, 'PermanentRedirect'],
  ])('the SDK does not repeat a conditional write after %i %s', async ([status, code]) => {
    const conditions: unknown[] = [];
    const endpoint = await serve(({ headers }) => {
      conditions.push(headers['if-none-match']);
      return [status, refusal(code)];
    });
    const store = new S3Store({ url: 's3://bucket', endpoint, region: '', credentials: 'env' }, KEYS, { pausesMs: [] });

    await expect(store.create('x', new Uint8Array(1))).rejects.toThrow(new RegExp(`answers ${status} ${code}(;|$)`));
    expect(conditions).toEqual(['*']);
  });

  test.for(['eu-central-1', 'my_region', 'fips-lab'])('the region %s is signed as it is', async (region) => {
    const endpoint = await serve(({ headers }) => [200, String(headers.authorization)]);
    const store = new S3Store({ url: 's3://bucket', endpoint, region, credentials: 'env' }, KEYS);

    expect(String(await store.get('x'))).toMatch(new RegExp(`Credential=id/\\d{8}/${region}/s3/aws4_request`));
  });

  test('a name that is taken and an object that is missing are results, and a missing bucket is not', async () => {
    const store = s3At(await serve(({ method }) => (method === 'PUT' ? [412, ''] : [404, refusal('NoSuchKey')])));
    expect(await store.create('x', new Uint8Array(1))).toBe(false);
    expect(await store.get('x')).toBeNull();
    await store.delete('x');
    await expect(store.put('x', new Uint8Array(1))).rejects.toThrow('answers 412');
    await expect(s3At(await serve(() => [404, refusal('NoSuchBucket')])).get('x')).rejects.toThrow('create the bucket');
  });

  test("the SDK takes nothing from the process's environment, from AWS's files or from a metadata service", async () => {
    let strays = 0;
    const stray = await serve(() => [404, String(++strays)]);
    const ambient = {
      AWS_EC2_METADATA_SERVICE_ENDPOINT: stray,
      AWS_CONTAINER_CREDENTIALS_FULL_URI: stray,
      AWS_ENDPOINT_URL: stray,
      AWS_DEFAULTS_MODE: 'auto',
      AWS_USE_FIPS_ENDPOINT: 'true',
      AWS_USE_DUALSTACK_ENDPOINT: 'true',
      AWS_REQUEST_CHECKSUM_CALCULATION: 'wrong',
      AWS_CONFIG_FILE: file('[default]\nregion = eu-west-1\nmax_attempts = wrong\ns3_use_arn_region = wrong\n'),
      AWS_SHARED_CREDENTIALS_FILE: file('[default]\naws_access_key_id = other\naws_secret_access_key = other\n'),
    };
    for (const [name, value] of Object.entries(ambient)) vi.stubEnv(name, value);
    onTestFinished(() => void vi.unstubAllEnvs());
    const endpoint = await serve(({ headers }) => [200, String(headers.authorization)]);
    const role = {
      AWS_ENDPOINT_URL_STS: await serve(() => [200, ASSUMED_ROLE]),
      AWS_ROLE_ARN: 'role',
      AWS_WEB_IDENTITY_TOKEN_FILE: file('jwt'),
    };

    for (const store of [s3At(endpoint), s3At(endpoint, 'web-identity', role)]) {
      await store.put('x', new Uint8Array(1));
      expect(String(await store.get('x'))).toMatch(/Credential=id\/\d+\/us-east-1\/s3\//);
    }
    const address = { url: 's3://bucket', endpoint, region: '', credentials: 'env' };
    await expect(new S3Store(address, {}, { pausesMs: [] }).get('x')).rejects.toThrow('no credentials from env');
    expect(strays).toBe(0);
  });

  test('a command outlasts SlowDown, and close() ends its pause', async () => {
    let calls = 0;
    const endpoint = await serve(() => (++calls === 4 ? [200, 'data'] : [503, refusal('SlowDown')]));
    const address = { url: 's3://bucket', endpoint, region: '', credentials: 'env' };
    const archive = await openArchive(address.url, { archiveEndpoint: endpoint }, KEYS);
    expect(String(await archive.get('x.json'))).toBe('data');
    const store: S3Store = new S3Store(address, KEYS, { pausesMs: [3_600_000], onPause: () => store.close() });
    await expect(store.get('x')).rejects.toThrow('503 SlowDown');
  });

  test('a slow upload lasts as long as it makes progress, and no longer', async () => {
    const server = createServer();
    const url = new URL(await listen(server));
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    onTestFinished(() => void vi.useRealTimers());
    const put = (): Promise<unknown> =>
      httpCall({ method: 'PUT', url, body: new Uint8Array(48 * 2 ** 20), maxBytes: 1, timeoutMs: 30_000 });
    server.once('request', (request: IncomingMessage, response: ServerResponse) => {
      // 100 KB a second.
      request.on('data', (part: Buffer) => vi.advanceTimersByTime(part.length / 100)).on('end', () => response.end());
    });
    expect(await put()).toMatchObject({ status: 200 });
    server.once('request', () => vi.advanceTimersByTime(300_000));
    await expect(put()).rejects.toThrow('no progress');
    server.closeAllConnections();
  });

  test('the proxy of the environment is used, except for NO_PROXY and for the credentials of a container', async () => {
    const [endpoint, proxy] = [
      await serve(() => [200, 'direct']),
      await serve(({ url }) => [200, `proxied ${withoutQuery(url)}`]),
    ];
    const env = {
      HTTP_PROXY: new URL(proxy).host,
      AWS_CONTAINER_CREDENTIALS_FULL_URI: await serve(() => [200, asJson()]),
    };
    expect(String(await s3At(endpoint, 'container', env).get('x'))).toBe(`proxied ${endpoint}/bucket/a%26b/x`);
    expect(String(await s3At(endpoint, 'container', { ...env, no_proxy: 'other, 127.0.0.1' }).get('x'))).toBe('direct');
    expect(() => s3At(endpoint, 'env', { HTTP_PROXY: 'socks5://me:secret@127.0.0.1' })).toThrow(
      /^HTTP_PROXY must be(?!.*secret)/,
    );
  });

  test('NO_PROXY exempts the addresses of a network', async () => {
    const [endpoint, proxy] = [await serve(() => [200, 'direct']), await serve(() => [200, 'proxied'])];
    const wayWith = async (NO_PROXY: string): Promise<string> =>
      String(await s3At(endpoint, 'env', { ...KEYS, HTTP_PROXY: proxy, NO_PROXY }).get('x'));
    expect(await wayWith('.svc, fd00::/8, 127.0.0.0/8')).toBe('direct');
    expect(await wayWith('127.0.1.0/24,127.0.0.0/33')).toBe('proxied');
    const env = { HTTPS_PROXY: proxy, no_proxy: 'fd00::/8' };
    expect(['[fd12::1]', '[fe12::1]'].map((host) => proxyVariable(new URL(`https://${host}`), env))).toEqual([
      undefined,
      'HTTPS_PROXY',
    ]);
  });

  test('HTTPS asks the proxy for a tunnel, with its login', async () => {
    const proxy = createServer().on('connect', (_, socket) => socket.end('HTTP/1.1 403 Not allowed\r\n\r\n'));
    const [{ host }, asked] = [new URL(await serve(() => [200, ''])), once(proxy, 'connect')];
    const env = { ...KEYS, HTTPS_PROXY: (await listen(proxy)).replace('//', '//me:secret@') };
    const store = new S3Store(
      { url: 's3://bucket', endpoint: `https://${host}`, region: '', credentials: 'env' },
      env,
      { pausesMs: [] },
    );
    await expect(store.get('x')).rejects.toThrow(/^(?!.*secret).*HTTPS_PROXY is set.*403 Not allowed/);
    expect((await asked)[0]).toMatchObject({
      url: host,
      headers: { 'proxy-authorization': `Basic ${btoa('me:secret')}` },
    });
  });

  test('requests go to AWS_ENDPOINT_URL, and a bucket in the host name is not in the path', async () => {
    const origin = await serve(({ headers, url }) => [200, `http://${headers.host}${withoutQuery(url)}`]);
    // The name of this bucket completes the server's address.
    const get = async (endpoint: string, env: Environment): Promise<string> => {
      expect(new URL(bucketUrl('127', endpoint, 'us-east-1', env)).origin).toBe(origin);
      return String(await new S3Store({ url: 's3://127/p', endpoint, region: '', credentials: 'env' }, env).get('x'));
    };
    expect(await get('', { ...KEYS, AWS_ENDPOINT_URL: origin })).toBe(`${origin}/127/p/x`);
    expect(await get(origin.replace('127', '{bucket}'), KEYS)).toBe(`${origin}/p/x`);
  });

  // These only compute addresses. Nothing may connect to them.
  test.for<[string, Environment, string]>([
    ['', {}, 'https://logs.s3.eu-west-1.amazonaws.com'],
    ['', { AWS_ENDPOINT_URL: 'http://all.invalid/' }, 'http://all.invalid/logs'],
    [
      '',
      { AWS_ENDPOINT_URL: 'http://all.invalid', AWS_ENDPOINT_URL_S3: 'http://s3.invalid' },
      'http://s3.invalid/logs',
    ],
    ['https://logs.invalid', { AWS_ENDPOINT_URL: 'http://all.invalid' }, 'https://logs.invalid/logs'],
    ['https://{bucket}.store.invalid', {}, 'https://logs.store.invalid'],
  ])('with the endpoint %j and %j, the bucket is at %s', ([endpoint, env, url]) => {
    expect(bucketUrl('logs', endpoint, 'eu-west-1', env)).toBe(url);
  });

  test("the address of ECS's agent is computed only from a path that ECS has set", () => {
    expect(containerUrl({ AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: '/v2/id' }).href).toBe('http://169.254.170.2/v2/id');
    for (const env of [{}, { AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: 'v2' }])
      expect(() => containerUrl(env)).toThrow('give the task a role');
  });

  test('credentials are kept until the store calls them expired', async () => {
    let issued = 0;
    const env = { AWS_CONTAINER_CREDENTIALS_FULL_URI: await serve(() => [200, asJson(`id${++issued}`)]) };
    const endpoint = await serve(({ headers }) =>
      headers.authorization?.includes('Credential=id1/')
        ? [400, refusal('ExpiredToken')]
        : [200, String(headers['x-amz-security-token'])],
    );
    const store = s3At(endpoint, 'container', env);
    expect([String(await store.get('x')), String(await store.get('x')), issued]).toEqual(['token', 'token', 2]);
  });
});

describe('sources of credentials', () => {
  const from = (source: string, env: Environment): Promise<unknown> =>
    new CredentialSource(source, 'us-east-1', env).get();

  test.for([
    '[other]\r\naws_access_key_id = no\r\n[default]\r\naws_access_key_id = id\r\naws_secret_access_key=secret\r\n[last]\r\naws_secret_access_key=no',
    '\uFEFFexport AWS_ACCESS_KEY_ID="id"\nAWS_SECRET_ACCESS_KEY=\'secret\'\n',
  ])('a file: %j', async (content) => {
    expect(await from(`file:${file(content)}`, {})).toEqual({ accessKeyId: 'id', secretAccessKey: 'secret' });
  });

  test('web-identity exchanges the token of a file', async () => {
    const refused = `<ErrorResponse>${refusal('InvalidIdentityToken', 'no')}</ErrorResponse>`;
    const sts = await serve((_, body) =>
      new URLSearchParams(body).get('WebIdentityToken') === 'jwt' ? [200, ASSUMED_ROLE] : [400, refused],
    );
    const env = { AWS_ENDPOINT_URL_STS: sts, AWS_ROLE_ARN: 'role', AWS_WEB_IDENTITY_TOKEN_FILE: file('jwt\n') };
    expect(await from('web-identity', env)).toMatchObject(TEMPORARY);
    await expect(from('web-identity', { ...env, AWS_WEB_IDENTITY_TOKEN_FILE: file('x') })).rejects.toThrow(
      `${sts} answers 400 InvalidIdentityToken "no"`,
    );
  });

  test('container and instance ask the service that the environment names', async () => {
    const container = await serve(({ headers }) => (headers.authorization === 'proof' ? [200, asJson()] : [401, '']));
    const env = {
      AWS_CONTAINER_CREDENTIALS_FULL_URI: container,
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: file('proof'),
    };
    expect(await from('container', env)).toMatchObject(TEMPORARY);
    const instance = await serve(({ method, url = '', headers }) => {
      if (method === 'PUT') return [200, 'session'];
      return headers['x-aws-ec2-metadata-token'] === 'session'
        ? [200, url.endsWith('/role') ? asJson() : 'role\n']
        : [401, ''];
    });
    expect(await from('instance', { AWS_EC2_METADATA_SERVICE_ENDPOINT: instance })).toMatchObject(TEMPORARY);
  });

  test.for(['web-identity', 'container', 'instance'])('%s names a service that does not answer', async (source) => {
    const url = await listen(createServer().on('connection', (socket) => socket.destroy()));
    const env = {
      AWS_ENDPOINT_URL_STS: url,
      AWS_ROLE_ARN: 'role',
      AWS_WEB_IDENTITY_TOKEN_FILE: file('jwt'),
      AWS_CONTAINER_CREDENTIALS_FULL_URI: url,
      AWS_EC2_METADATA_SERVICE_ENDPOINT: url,
    };

    await expect(from(source, env)).rejects.toThrow(new RegExp(`cannot ask ${url}: .+ network policies`));
  });

  test('a missing variable is named', async () => {
    await expect(from('env', {})).rejects.toThrow(
      'no credentials from env: set the environment variable AWS_ACCESS_KEY_ID',
    );
  });
});

test.for<[Record<string, string>, string]>([
  [{ archiveUrl: 'bucket/prefix' }, 'archiveUrl must be s3://BUCKET/PREFIX or an absolute path'],
  [{ archiveUrl: 'https://store.example/bucket' }, 'goes into archiveEndpoint'],
  [{ archiveUrl: 's3://bucket' }, 'archiveCredentials must say where'],
  [{ archiveUrl: 's3://bucket', archiveEndpoint: 'store.example:9000' }, 'archiveEndpoint must be like https://HOST'],
  [{ archiveUrl: 's3://bucket', archiveRegion: 'EU (Paris)' }, 'archiveRegion is "EU (Paris)": give a name of'],
  [{ archiveUrl: '/backup' }, 'archiveKeyFile is needed'],
])('the settings %j are refused', ([flags, problem]) => {
  expect(() => resolveConfig({ flags })).toThrow(problem);
});
