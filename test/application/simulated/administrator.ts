import assert from 'node:assert/strict';
import { entryOf } from '../../../src/client/admin/users.ts';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { openCore } from '../../../src/client/open-core.ts';
import { answerPage } from '../../../src/dashboard/answers/dispatch.ts';
import type { Pages } from '../../../src/dashboard/api/pages.ts';
import { clusterOf } from '../../../src/dashboard/cluster.ts';
import { Query } from '../../../src/dashboard/rows.ts';
import { sourcesOf } from '../../../src/dashboard/sources.ts';
import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import { openPlaces } from '../../../src/protocol/open-places.ts';
import { HEALTH_STEP_MS } from '../../../src/protocol/operations/job-health.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { SUPER_USER } from '../../sim/logins.ts';
import type { Application } from '../application.ts';
import { definitionsOf } from '../definitions.ts';
import { BROKER_GROUPS, DESERTED, type Queue } from '../queues.ts';
import { REMINDERS } from '../streams/waiting-retries.ts';

/** Does the work of `definitions apply` and `cluster check`. The commands themselves need real time. */
export class Administrator implements AsyncDisposable {
  readonly #client: LedgerClient;
  readonly #core: ClientCore;

  constructor(options: ClientOptions) {
    this.#client = new LedgerClient(options);
    this.#core = openCore(options, 'administrator');
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#core.close();
    return this.#client.close();
  }

  async define(jobQueues: readonly Queue[]): Promise<void> {
    const definitions = definitionsOf(jobQueues);
    const admin = this.#client.admin();
    for (const { name, queues, priorities } of definitions.topics) {
      const ranks = priorities === undefined ? {} : { priorities };
      if (queues !== undefined)
        await admin.createTopic(name, { ...ranks, queues: queues['a'] as number }, BROKER_GROUPS);
      // Twice at once, as by two processes that start together. A spread queue has its topic already.
      // The queue without a worker is left to its sender.
      if (name !== DESERTED && definitions.jobQueues.some(({ topic }) => topic === name))
        await Promise.all([this.#client.jobs(name).create(ranks), this.#client.jobs(name).create(ranks)]);
    }
    for (const { group, topic, ...limit } of definitions.groupLimits) await admin.limitGroup(group, topic, limit);

    // users().create() derives its keys in a thread, whose answer would come at another event in each run.
    for (const { name, permissions } of definitions.users) {
      const user = { ...SUPER_USER, name, type: 'normal', permissions: permissions.map(entryOf) } as const;
      for (const brokerName of BROKER_GROUPS)
        await this.#core.askLeader(brokerName, Op.userPut, { user, kept: [], keptFrom: '' });
    }
  }

  /**
   * Topics, limits and users as the cluster has them. The operator changes fairness and the number of queues, so they
   * are left out.
   */
  async definitions(): Promise<string[]> {
    const admin = this.#client.admin();
    const topics = (await admin.topics()).map(({ topic, placement }) => [
      topic,
      openPlaces(placement).map(({ brokerName }) => brokerName),
    ]);
    const limits = (await admin.groupControls()).groups
      .flatMap(({ limits }) => limits)
      .map(({ topic, messages, perMs, concurrency, perKey }) => [topic, messages, perMs, concurrency, perKey]);
    const { users } = await admin.users().list();
    // Each broker group that a queue has been in describes it.
    return [...new Set([...topics, ...limits, ...users].map((definition) => JSON.stringify(definition)))].sort((a, b) =>
      a.localeCompare(b),
    );
  }

  /**
   * The definitions are still these, no message was dropped, and the only queue in trouble is the one without a worker.
   */
  async check(definitions: readonly string[], application: Application): Promise<void> {
    assert.deepEqual(await this.definitions(), definitions);
    assert.deepEqual((await this.#client.admin().drops()).drops, []);

    // Five failures in a row, which features cause on purpose, are a trouble for two minutes.
    const isFailing = (trouble: string): boolean => trouble.includes(' failing');
    await application.until(
      async () => `the end of: ${await this.#troubles()}`,
      async () => !(await this.#troubles()).some(isFailing),
      HEALTH_STEP_MS,
    );
    assert.deepEqual(await this.#troubles(), [`${DESERTED} noWorker`]);
  }

  async #troubles(): Promise<string[]> {
    const sources = sourcesOf(clusterOf(this.#core, []));
    await sources.backlogs.complete((await sources.lists.groups.get()).value.groups.values());
    const { toWatch } = (await answerPage(sources, 'overview', new Query(new URLSearchParams()))) as Pages['overview'];
    const troubles = toWatch.flatMap(({ group, trouble }) => (trouble ? `${group} ${trouble.kind}` : []));
    // All its messages fail on purpose. The present leaders know that only if one that saw it has led for another
    // minute.
    return troubles.filter((trouble) => trouble !== `${REMINDERS} failing`);
  }
}
