import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { VERSION } from '../../../../src/base/version.ts';
import { until, type Variables } from './shell.ts';
import type { Site } from './site.ts';

/** Messages have the numbers 0 to `sent` − 1. The other counts are those since the last check. */
export interface Account {
  readonly sent: number;
  /** All sends before this one have their answer. */
  readonly firstUnacknowledged: number;
  /** All acknowledged messages before this one were consumed. */
  readonly firstUnconsumed: number;
  /** The first few sends that failed. */
  readonly failures: readonly string[];
  readonly storedTwice: number;
  readonly fabricated: number;
  readonly outOfOrder: number;
  /** Allowed: a consumer gets uncommitted messages again after it has lost its broker. */
  readonly redelivered: number;
  readonly longestSendMs: number;
}

/** A check waits for so many further messages, which shows that the cluster works after the scenario. */
const FURTHER_MESSAGES = 20;

const endpointOf = (site: Site, scheme: string): string => `${scheme}://ledgermq.${site.namespace}.svc:7460`;
const loginOf = (user: string): Variables => ({ LEDGERMQ_USER: user, LEDGERMQ_PASSWORD_FILE: '/load/password' });

/** A pod that sends to a topic and consumes it, through the client service (load-program.ts). */
export class Load {
  readonly #site: Site;
  readonly pod: string;
  #checked = 0;

  private constructor(site: Site, pod: string) {
    this.#site = site;
    this.pod = pod;
  }

  /** Creates the topic and a user for it, and resolves when its first messages are consumed. */
  static async start(site: Site, topic = 'orders', variables: Variables = {}): Promise<Load> {
    const permissions = `--allow 'Pub,Sub Topic:${topic}' --allow 'Sub Group:${topic}-readers'`;
    const password = randomBytes(16).toString('hex');
    await site.ledgermq(`topic create ${topic} --queues 4`);
    await site.run(
      `echo ${password} | kubectl -n ledgermq exec -i ledgermq-a-0 -- ledgermq user create ${topic} ${permissions} --password-stdin`,
    );
    return Load.#start(site, topic, [endpointOf(site, 'ws')], { password }, { ...loginOf(topic), ...variables });
  }

  /** Like `start`, with the client of 0.8.0, and without a login. */
  static async startReleased(site: Site, topic: string): Promise<Load> {
    await site.ledgermq(`topic create ${topic} --queues 4`);
    return Load.#start(site, topic, [endpointOf(site, 'ws')], {}, {}, 'released');
  }

  /** Uses the topic `orders` as the user `shop`, which the manual creates. */
  static startAsShop(site: Site, password: string): Promise<Load> {
    return Load.#start(site, 'orders', [endpointOf(site, 'ws')], { password }, loginOf('shop'));
  }

  /**
   * Like `startAsShop`, with TLS. Each site's directory must have `ca.crt`.
   * @param others its standby
   */
  static startWithTls(site: Site, password: string, ...others: Site[]): Promise<Load> {
    const sites = [site, ...others];
    const endpoints = sites.map((each) => endpointOf(each, 'wss'));
    const files = { password, 'ca.crt': sites.map((each) => readFileSync(each.path('ca.crt'), 'utf8')).join('') };
    return Load.#start(site, 'orders', endpoints, files, { ...loginOf('shop'), LEDGERMQ_CA_FILE: '/load/ca.crt' });
  }

  static async #start(
    site: Site,
    topic: string,
    endpoints: readonly string[],
    files: object,
    variables: Variables,
    tag: string = VERSION,
  ): Promise<Load> {
    const metadata = { name: `load-${topic}` };
    const data = { ...files, 'load.mts': readFileSync(join(import.meta.dirname, 'load-program.ts'), 'utf8') };
    const container = {
      name: 'load',
      image: `ledgermq:${tag}`,
      command: ['node', '/load/load.mts', endpoints.join(','), topic],
      env: Object.entries(variables).map(([name, value]) => ({ name, value })),
      resources: { requests: { cpu: '100m' } },
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
      volumeMounts: [{ name: 'load', mountPath: '/load' }],
    };
    const spec = {
      restartPolicy: 'Never',
      terminationGracePeriodSeconds: 1,
      securityContext: { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } },
      containers: [container],
      volumes: [{ name: 'load', configMap: metadata }],
    };
    const items = [
      { apiVersion: 'v1', kind: 'ConfigMap', metadata, data },
      { apiVersion: 'v1', kind: 'Pod', metadata, spec },
    ];
    writeFileSync(site.path('load.json'), JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
    await site.kubectl('create -f load.json');
    const load = new Load(site, metadata.name);
    await until('the load to start', async () => (await load.#account()).sent > 0);
    await load.check();
    return load;
  }

  async #account(path = ''): Promise<Account> {
    const url = `/api/v1/namespaces/${this.#site.namespace}/pods/${this.pod}:8080/proxy/${path}`;
    return JSON.parse(await this.#site.kubectl(`get --raw ${url}`)) as Account;
  }

  /**
   * Checks that every message so far was acknowledged, stored once, and consumed in the order of its key.
   * @param keysMoved the topic's queues have changed, which does not keep the order of a key
   * @returns the measurements since the last check
   */
  async check({ keysMoved = false } = {}): Promise<string> {
    const goal = (await this.#account()).sent + FURTHER_MESSAGES;
    await until(`the messages up to ${goal}`, async () => {
      const account = await this.#account();
      if (Math.min(account.firstUnacknowledged, account.firstUnconsumed) < goal)
        throw new Error(JSON.stringify(account));
      return true;
    });
    const { sent, failures, storedTwice, fabricated, outOfOrder, redelivered, longestSendMs } =
      await this.#account('reset');
    expect({ failures, storedTwice, fabricated }).toEqual({ failures: [], storedTwice: 0, fabricated: 0 });
    if (!keysMoved) expect(outOfOrder, 'messages out of order').toBe(0);
    const messages = sent - this.#checked;
    this.#checked = sent;
    return `${messages} messages, ${redelivered} redelivered, longest send ${(longestSendMs / 1000).toFixed(1)} s`;
  }

  async stop(): Promise<void> {
    await this.#site.kubectl(`delete pod,configmap ${this.pod}`);
  }
}
