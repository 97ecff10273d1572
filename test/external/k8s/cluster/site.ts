import { randomBytes } from 'node:crypto';
import { cpSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Labels } from '../objects.ts';
import { ROOT } from '../tools.ts';
import { PATIENCE_MS, Shell, ShellError, until, type Variables } from './shell.ts';

export interface Pod {
  readonly metadata: {
    readonly name: string;
    readonly uid: string;
    readonly labels: Labels;
    readonly deletionTimestamp?: string;
  };
  readonly spec: { readonly nodeName?: string };
  readonly status: {
    readonly containerStatuses?: readonly { readonly ready: boolean; readonly restartCount: number }[];
  };
}

export interface ReplicaStatus {
  readonly role: string;
  readonly replicaId: number;
  readonly voters?: readonly number[];
  readonly learners?: readonly number[];
}

const DIAGNOSIS = `
kubectl -n ledgermq get pods,pvc -o wide
kubectl -n ledgermq get events --field-selector type=Warning --sort-by .lastTimestamp | tail -n 10
for pod in $(kubectl -n ledgermq get pods -o name); do
  echo "-- $pod"
  kubectl -n ledgermq logs --previous --tail 3 "$pod" 2>/dev/null || true
  kubectl -n ledgermq logs --tail 6 "$pod" 2>&1 || true
done`;

/**
 * One installation of LedgerMQ: a namespace of its own, and a working directory with a copy of k8s/. Commands are
 * written as in the docs, for the namespace `ledgermq`, and run in the site's namespace instead.
 */
export class Site {
  readonly namespace: string;
  #directory: string | null = null;
  /** Title of the scenario that failed. Later ones would only wait for their timeouts. */
  #failed: string | null = null;

  constructor(name: string) {
    this.namespace = `ledgermq-test-${name}-${randomBytes(2).toString('hex')}`;
  }

  /** Makes the site exist during the suite that is being defined. */
  use(): this {
    beforeAll(() => this.#create());
    afterAll(() => this.#remove(), 2 * PATIENCE_MS);
    return this;
  }

  #create(): void {
    this.#directory = mkdtempSync(join(tmpdir(), `${this.namespace}-`));
    cpSync(join(ROOT, 'k8s'), this.path('k8s'), { recursive: true });
    for (const file of globSync('k8s/**/kustomization.yaml', { cwd: this.#directory }))
      this.edit(file, (text) => text.replace(/^namespace: ledgermq$/m, `namespace: ${this.namespace}`));
  }

  async #remove(): Promise<void> {
    try {
      // Without this, the pods would run their preStop hooks beside the next scenario.
      await this.kubectl('delete statefulsets --all --cascade=orphan');
      await this.kubectl('delete pods --all --now');
      await this.run(`kubectl delete namespace ${this.namespace} --ignore-not-found --wait=false`);
    } finally {
      rmSync(this.path('.'), { recursive: true, force: true });
    }
  }

  /**
   * Defines a test. If it fails, it prints the state of the namespace.
   * @param body may return measurements, which are printed
   */
  scenario(title: string, body: () => Promise<unknown>): void {
    test(title, { timeout: 3 * PATIENCE_MS }, async () => {
      if (this.#failed !== null) throw new Error(`not run, because "${this.#failed}" failed`);
      const startedMs = performance.now();
      try {
        const measured = await body();
        const restarted = (await this.pods()).filter(
          ({ status }) => (status.containerStatuses?.[0]?.restartCount ?? 0) > 0,
        );
        expect(restarted.map(nameOf), 'brokers that crashed').toEqual([]);
        process.stdout.write(`${title}: ${secondsSince(startedMs)}${measured === undefined ? '' : `; ${measured}`}\n`);
      } catch (error) {
        this.#failed = title;
        const state = await this.run(DIAGNOSIS).catch(String);
        process.stderr.write(`${title}: ${error}\n${state.replaceAll(/^(.{300}).+$/gm, '$1…')}\n`);
        throw error;
      }
    });
  }

  path(file: string): string {
    if (this.#directory === null) throw new Error(`${this.namespace} is used outside of its suite`);
    return join(this.#directory, file);
  }

  edit(file: string, change: (text: string) => string): void {
    writeFileSync(this.path(file), change(readFileSync(this.path(file), 'utf8')));
  }

  start(script: string, variables: Variables = {}): Shell {
    const adapted = script
      .replaceAll(/(-n |namespace=)ledgermq(?![\w-])/g, `$1${this.namespace}`)
      .replaceAll('npm run -s ledgermq', `npm --prefix '${ROOT}' run -s ledgermq`)
      // bash -e ignores a failure before &&.
      .replaceAll(' &&\n', '\n')
      // These lines only look. An operator repeats them until all replicas answer.
      .replaceAll(/^kubectl .* ledgermq (cluster|raft) status( --group \w+)?$/gm, 'until $&; do sleep 1; done');
    return new Shell(adapted, this.path('.'), variables);
  }

  /** @returns the script's standard output */
  run(script: string, variables: Variables = {}): Promise<string> {
    return this.start(script, variables).done;
  }

  /** Runs a script that must fail. @returns all its output */
  async refusal(script: string, variables: Variables = {}): Promise<string> {
    const outcome = await this.run(script, variables).catch((error: unknown) => error);
    if (outcome instanceof ShellError) return outcome.output;
    throw new Error(`did not fail: ${script}\n${outcome}`);
  }

  kubectl(words: string): Promise<string> {
    return this.run(`kubectl -n ledgermq ${words}`);
  }

  /** Runs the command line in the first pod. */
  ledgermq(words: string): Promise<string> {
    return this.kubectl(`exec ledgermq-a-0 -- ledgermq ${words}`);
  }

  /** @returns the brokers' pods, ordered by name */
  async pods(): Promise<Pod[]> {
    return (
      JSON.parse(await this.kubectl('get pods -l app.kubernetes.io/component=broker -o json')) as { items: Pod[] }
    ).items;
  }

  /** @returns ids that change when a pod is replaced */
  async podIds(): Promise<string[]> {
    return (await this.pods()).map(({ metadata }) => metadata.uid);
  }

  async claims(): Promise<string[]> {
    return (await this.kubectl("get pvc -o 'jsonpath={.items[*].metadata.name}'")).split(' ');
  }

  /** @returns the id of each data directory of group a, which shows whether a replica has kept its data */
  async incarnations(): Promise<string[]> {
    const files = await Promise.all(
      [0, 1, 2].map((ordinal) => this.kubectl(`exec ledgermq-a-${ordinal} -- cat /data/meta.json`)),
    );
    return files.map((text) => (JSON.parse(text) as { incarnation: string }).incarnation);
  }

  /**
   * Waits until there are exactly so many brokers, all of them ready, and all those of group a vote.
   * @returns the pod of its leader
   */
  async settled(brokers: number): Promise<string> {
    let leader: ReplicaStatus | undefined;
    await until(`${brokers} ready brokers that vote`, async () => {
      const pods = await this.pods();
      const isReady = ({ metadata, status }: Pod): boolean =>
        !metadata.deletionTimestamp && status.containerStatuses?.[0]?.ready === true;
      if (pods.length !== brokers || !pods.every(isReady)) return false;
      const { replicas } = JSON.parse(await this.ledgermq('raft status --json --group a')) as {
        replicas: ReplicaStatus[];
      };
      leader = replicas.find(({ role }) => role === 'leader');
      const ids = pods.filter((pod) => nameOf(pod).startsWith('ledgermq-a-')).map((_, ordinal) => ordinal + 1);
      return String(leader?.voters) === String(ids) && leader?.learners?.length === 0;
    });
    return `ledgermq-a-${(leader as ReplicaStatus).replicaId - 1}`;
  }

  /** Waits until each broker has heard of so many groups, and sees their leaders. */
  async knowsGroups(count: number): Promise<void> {
    for (const pod of await this.pods()) {
      await until(`${nameOf(pod)} to know ${count} groups`, async () => {
        const status = await this.kubectl(`exec ${nameOf(pod)} -- ledgermq cluster status --json`);
        return (JSON.parse(status) as { groups: unknown[] }).groups.length === count;
      });
    }
  }
}

export function nameOf({ metadata }: Pod): string {
  return metadata.name;
}

export function secondsSince(startedMs: number): string {
  return `${Math.round((performance.now() - startedMs) / 1000)} s`;
}
