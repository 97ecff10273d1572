import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '../../integration/e2e/test-cluster.ts';

const TEMPORARY_PATHS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];

/** Returns the configuration of a site. @param path returns the path of a file in the temporary directory of nginx */
type Site = (path: (file: string) => string) => string;

/** nginx with one site, in a temporary directory. */
export class NginxProcess {
  readonly #directory = mkdtempSync(join(tmpdir(), 'ledgermq-nginx-'));
  readonly #process: ChildProcess;
  readonly #ended: Promise<unknown>;

  private constructor(site: Site) {
    const path = (file: string): string => join(this.#directory, file);
    const paths = TEMPORARY_PATHS.map((kind) => `${kind}_temp_path ${path(kind)};`).join(' ');
    const config = `daemon off; master_process off; pid ${path('pid')}; events { worker_connections 2048; }
      http { access_log off; ${paths}\n${site(path)}}`;
    writeFileSync(path('config'), config);
    this.#process = spawn('nginx', ['-e', path('log'), '-c', path('config')], {
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    this.#ended = new Promise((resolve) => this.#process.once('close', resolve));
  }

  /** @param port of 127.0.0.1, on which the site listens */
  static async start(port: number, site: Site): Promise<NginxProcess> {
    const nginx = new NginxProcess(site);
    await once(nginx.#process, 'spawn');
    await until('nginx listens', async () => nginx.#process.exitCode !== null || (await accepts(port)));
    if (nginx.#process.exitCode !== null)
      throw new Error(`nginx has ended: ${readFileSync(join(nginx.#directory, 'log'), 'utf8')}`);
    return nginx;
  }

  async stop(): Promise<void> {
    this.#process.kill();
    await this.#ended;
    rmSync(this.#directory, { recursive: true });
  }
}

/** The nginx configuration in a page of the docs, with these texts replaced. */
export function siteIn(page: string, replacements: Readonly<Record<string, string>>): string {
  return Object.entries(replacements).reduce(
    (result, [from, to]) => {
      if (!result.includes(from)) throw new Error(`the nginx configuration in the docs has no "${from}"`);
      return result.replace(from, to);
    },
    /```nginx\n(.*?)```/s.exec(page)?.[1] ?? '',
  );
}

function accepts(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  return once(socket, 'connect')
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}
