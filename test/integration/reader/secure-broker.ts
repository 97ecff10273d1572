import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AdminSession } from '../../../src/cli/connection/admin-session.ts';
import { brokersOf } from '../../../src/cli/connection/brokers.ts';
import type { Context } from '../../../src/cli/context.ts';
import type { MessageLine } from '../../../src/cli/messages/message-line.ts';
import { LedgerClient } from '../../../src/index.ts';
import { authority } from '../../tools/support/certificates.ts';
import { cli, type Ran } from '../../tools/support/cli/run.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';

const PASSWORD = 'top secret';

export const linesIn = (text: string): MessageLine[] =>
  text.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]));

/**
 * A broker in this process that requires TLS and logins, with a client and a command line that log in as its
 * administrator.
 */
export class SecureBroker {
  readonly broker: OneBroker;
  readonly client: LedgerClient;
  readonly env: Readonly<Record<string, string>>;

  private constructor(broker: OneBroker) {
    this.broker = broker;
    const endpoints = `wss://127.0.0.1:${broker.port}`;
    const ca = this.path('ca.pem');
    this.client = new LedgerClient({
      endpoints,
      tls: { ca },
      credentials: { user: 'admin', password: PASSWORD },
      logger: false,
    });
    this.env = { XDG_CONFIG_HOME: this.path('contexts'), LEDGERMQ_CONTEXT: 'test' };
  }

  static async start(
    more: (directory: string) => Readonly<Record<string, string | number>> = () => ({}),
  ): Promise<SecureBroker> {
    const ca = authority();
    const { cert, key } = ca.issue({ names: ['127.0.0.1'] });
    const broker = await OneBroker.start((directory) => {
      const file = (name: string, text: string): string => {
        writeFileSync(join(directory, name), text, { mode: 0o600 });
        return join(directory, name);
      };
      file('ca.pem', ca.cert);
      const files = {
        tlsCertFile: file('cert.pem', cert),
        tlsKeyFile: file('key.pem', key),
        adminPasswordFile: file('password', PASSWORD),
      };
      return {
        ...files,
        clientTls: 'required',
        clientAccess: 'enforce',
        rocketmqClients: 'off',
        dashboard: 'off',
        ...more(directory),
      };
    });
    const secure = new SecureBroker(broker);
    await secure.login('test', 'admin', secure.path('password'));
    return secure;
  }

  /** Saves a context for `--context`. */
  async login(name: string, user: string, passwordFile: string): Promise<void> {
    const where = ['--endpoint', `wss://127.0.0.1:${this.broker.port}`, '--ca-file', this.path('ca.pem')];
    const { exit, stderr } = await this.cli(
      'context',
      'set',
      name,
      ...where,
      '--user',
      user,
      '--password-file',
      passwordFile,
    );
    if (exit !== 0) throw new Error(stderr);
  }

  path(name: string): string {
    return join(this.broker.directory, name);
  }

  cli(...args: string[]): Promise<Ran> {
    return cli(args, this.env);
  }

  /** @param context one that login() has saved */
  session(context?: string): Promise<AdminSession> {
    return AdminSession.connect(brokersOf({ env: this.env } as Context, { json: true, ...(context && { context }) }));
  }

  async exported(topic: string, ...args: string[]): Promise<MessageLine[]> {
    const { exit, stdout, stderr } = await this.cli('message', 'export', topic, ...args);
    if (exit !== 0) throw new Error(stderr);
    return linesIn(stdout);
  }

  async stop(): Promise<void> {
    await this.client.close();
    await this.broker[Symbol.asyncDispose]();
  }
}
