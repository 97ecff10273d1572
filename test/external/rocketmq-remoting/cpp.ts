import { once } from 'node:events';
import { expect } from 'vitest';
import { until } from '../../integration/e2e/test-cluster.ts';
import { decodeMessages, TestClient } from '../../tools/support/gateway/test-client.ts';
import { remotingAddress } from './commands.ts';
import { type Client, plain, scenario } from './scenarios.ts';
import { bodies, numbers, type Stage, untilAll, WAIT_MS } from './stage.ts';

/** The client for C++ has scenarios of its own, because its package for Python offers only a part of it. */
export function describeCpp(clientOf: () => Client): void {
  scenario(
    'synchronous, one-way, batched and compressed messages arrive, by their tags',
    'sends',
    clientOf,
    async (scene) => {
      const fields = { tag: 'paid', keys: ['k-1', 'k-2'] };
      const sent = {
        sync: [...numbers(8, 'sync'), numbers(20_000).join()],
        oneway: numbers(8, 'oneway'),
        batch: numbers(8, 'batch'),
      };
      await scene.send('sync', [{ body: 'unwanted', tag: 'other' }]);
      for (const how of ['sync', 'oneway', 'batch'] as const)
        await scene.send(
          how,
          sent[how].map((body) => ({ body, ...fields })),
        );
      const received = await scene.consume({ filter: 'paid' });
      const all = Object.values(sent).flat();
      await untilAll(received, all);
      expect(received).toMatchObject(all.map(() => ({ tag: 'paid', keys: 'k-1 k-2' })));
      await scene.untilCommitted();
      await scene.stop();
    },
  );

  scenario('an orderly consumer gets the messages of a selector in order', 'order', clientOf, async (scene) => {
    await scene.send(
      'selector',
      numbers(20).map((body) => ({ body, selector: 1 })),
    );
    const received = await scene.consume({ kind: 'orderly' });
    await untilAll(received, numbers(20));
    expect(bodies(received)).toEqual(numbers(20));
    await scene.stop();
  });

  scenario('each broadcasting consumer gets every message', 'broadcasting', clientOf, async (scene) => {
    const options = { kind: 'broadcasting', group: scene.topic } as const;
    const both = await Promise.all([scene.consume(options), scene.consume(options, '-2')]);
    // They begin at the end of each queue, at a time of their choice.
    const haveBegun = async (): Promise<boolean> => {
      await scene.send(
        'selector',
        [0, 1, 2, 3].map((selector) => ({ body: `probe ${selector}`, selector })),
      );
      return both.every((received) => new Set(bodies(received)).size === 4);
    };
    await until('both consumers read all queues', haveBegun, WAIT_MS);
    await scene.send('sync', plain(numbers(8)));
    for (const received of both) await untilAll(received, numbers(8));
    const parts = await scene.client.stage.admin.describeGroup(scene.topic);
    expect(parts.map(({ strategy }) => strategy)).toEqual(['broadcasting', 'broadcasting']);
    await Promise.all([scene.stop(), scene.stop('-2')]);
  });
}

/**
 * The requests with which a client for C++ 1.x gives a message back during an outage: it asks once, gives up, and
 * commits past the message. They are sent by hand, because the real client also drops some of them before they reach a
 * broker.
 */
export class FailureInCpp {
  static readonly #NAME = 'cpp-outage';
  readonly #stage: Stage;
  readonly #client: TestClient;
  readonly #commitLogOffset: bigint;

  private constructor(stage: Stage, client: TestClient, commitLogOffset: bigint) {
    this.#stage = stage;
    this.#client = client;
    this.#commitLogOffset = commitLogOffset;
  }

  static async begin(stage: Stage): Promise<FailureInCpp> {
    const queue = { topic: await stage.topic(FailureInCpp.#NAME, 1), brokerName: 'a', queueId: 0 };
    await stage.native.producer().send({ topic: queue.topic, body: 'failed', queue });
    const { endpoint } = stage.cluster.local.replica(stage.here.replicas.get('a') as number, 'a');
    const client = new TestClient(Number(remotingAddress(endpoint).split(':')[1]), { language: 'CPP' });
    const place = { ...queue, consumerGroup: FailureInCpp.#NAME };
    const { body } = await client.ask('pullMessage', {
      ...place,
      queueOffset: 0,
      maxMsgNums: 1,
      sysFlag: 4,
      subscription: '*',
    });
    expect(await client.ask('updateConsumerOffset', { ...place, commitOffset: 1 })).toMatchObject({ code: 0 });
    return new FailureInCpp(stage, client, decodeMessages(body)[0]?.commitLogOffset as bigint);
  }

  async sendBack(): Promise<void> {
    this.#client.tell('consumerSendMsgBack', {
      group: FailureInCpp.#NAME,
      offset: this.#commitLogOffset,
      delayLevel: -1,
    });
    await once(this.#client.socket.end(), 'finish');
  }

  check(): Promise<void> {
    const isDead = async (): Promise<boolean> =>
      (await this.#stage.admin.topics([`%DLQ%${FailureInCpp.#NAME}`])).some(({ queues }) => queues[0]?.maxOffset === 1);
    return until('the message is a dead letter', isDead, WAIT_MS);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#client[Symbol.asyncDispose]();
  }
}
