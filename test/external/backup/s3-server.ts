import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:http';
import { join } from 'node:path';
import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { S3Store } from '../../../src/io/node/s3/s3-store.ts';
import { sdkSettings } from '../../../src/io/node/s3/sdk.ts';
import { until } from '../../integration/e2e/test-cluster.ts';

const BUCKET = 'backups';
const KEYS = { accessKey: 'test-key', secretKey: 'test-secret' };
const PORT_FLAGS = ['master', 'volume', 'filer', 's3'].flatMap((part) => [`${part}.port`, `${part}.port.grpc`]);

async function createBucket(endpoint: string): Promise<void> {
  const connection = { url: new URL(endpoint), agent: new Agent(), maxBytes: 64 * 1024, timeoutMs: 30_000 };
  const credentials = { accessKeyId: KEYS.accessKey, secretAccessKey: KEYS.secretKey };
  const client = new S3Client({ ...sdkSettings(connection), credentials, forcePathStyle: true });
  await client.send(new CreateBucketCommand({ Bucket: BUCKET }));
}

/** SeaweedFS with one bucket. It checks signatures. */
export class S3Server {
  readonly endpoint: string;
  /** For the setting archiveCredentials. */
  readonly credentials: string;
  readonly #process: ChildProcess;

  private constructor(endpoint: string, credentials: string, process: ChildProcess) {
    this.endpoint = endpoint;
    this.credentials = credentials;
    this.#process = process;
  }

  /** @param dir is created */
  static async start(dir: string, host = '127.0.0.1'): Promise<S3Server> {
    const weed = execFileSync(join(import.meta.dirname, 'tools.sh'), { encoding: 'utf8' }).trim();
    mkdirSync(dir);
    const [identities, credentials, log] = [join(dir, 's3.json'), join(dir, 'credentials'), join(dir, 'log')];
    writeFileSync(
      identities,
      JSON.stringify({ identities: [{ name: 'test', credentials: [KEYS], actions: ['Admin'] }] }),
    );
    writeFileSync(
      credentials,
      `[default]\naws_access_key_id = ${KEYS.accessKey}\naws_secret_access_key = ${KEYS.secretKey}\n`,
    );
    const base = await freeBasePort(host, PORT_FLAGS.length);
    const portOf = (flag: string): number => base + 10 * PORT_FLAGS.indexOf(flag);
    const args = [
      ...[
        'server',
        `-dir=${dir}`,
        `-ip=${host}`,
        `-ip.bind=${host}`,
        '-master.telemetry=false',
        '-master.electionTimeout=1s',
      ],
      ...[
        '-master.volumeSizeLimitMB=1024',
        '-volume.max=32',
        '-volume.minFreeSpace=0',
        `-filer.localSocket=${join(dir, 'filer.sock')}`,
      ],
      ...['-s3', `-s3.config=${identities}`, '-s3.port.iceberg=0', `-s3.localSocket=${join(dir, 's3.sock')}`],
      ...PORT_FLAGS.map((flag) => `-${flag}=${portOf(flag)}`),
    ];
    const output = openSync(log, 'a');
    const child = spawn(weed, args, { cwd: dir, stdio: ['ignore', output, output] });
    const server = new S3Server(`http://${host}:${portOf('s3.port')}`, `file:${credentials}`, child);
    const store = server.store('');
    const works = (): Promise<boolean> =>
      Promise.allSettled([createBucket(server.endpoint)])
        .then(() => store.put('ready', new Uint8Array(10_000)))
        .then(
          () => true,
          () => false,
        );
    try {
      await until('SeaweedFS takes an object', works, 120_000);
    } catch (error) {
      await server.stop();
      throw new Error(`${error}\n${readFileSync(log, 'utf8').slice(-2_000)}`);
    } finally {
      store.close();
    }
    return server;
  }

  url(prefix: string): string {
    return `s3://${BUCKET}/${prefix}`;
  }

  /** The objects as they are stored. */
  store(prefix: string): S3Store {
    return new S3Store(
      { url: this.url(prefix), endpoint: this.endpoint, region: '', credentials: this.credentials },
      {},
    );
  }

  async stop(): Promise<void> {
    if (this.#process.exitCode === null && this.#process.kill('SIGKILL')) await once(this.#process, 'exit');
  }
}
