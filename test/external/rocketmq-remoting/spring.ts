import { expect, test } from 'vitest';
import { until } from '../../integration/e2e/test-cluster.ts';
import { type How, type Outgoing, type RemotingDriver, startDriver } from './commands.ts';
import { bodies, numbers, type Stage, send, sorted, untilAll, WAIT_MS } from './stage.ts';

/** Starts spring/Application.java, with the topics that its listeners name. */
export async function startSpring(program: readonly string[], stage: Stage): Promise<RemotingDriver> {
  for (const topic of ['spring', 'spring-order', 'spring-kill', 'spring-lite']) await stage.topic(topic);
  const properties = {
    'name-server': stage.there.access.nameServer,
    'producer.group': 'spring',
    'producer.send-message-timeout': 30_000,
    'producer.enable-msg-trace': true,
    'pull-consumer.group': 'spring-lite',
    'pull-consumer.topic': 'spring-lite',
  };
  return startDriver([...program, ...Object.entries(properties).map(([name, value]) => `--rocketmq.${name}=${value}`)]);
}

export function describeSpring(driverOf: () => RemotingDriver): void {
  const sendAll = (topic: string, how: How, messages: readonly Omit<Outgoing, 'topic'>[]) =>
    send(
      driverOf(),
      'spring',
      how,
      messages.map((message) => ({ topic, properties: {}, ...message })),
    );

  test.concurrent('the template sends in every way, and listeners filter, retry and broadcast', async () => {
    const driver = driverOf();
    await sendAll('spring', 'transaction', [
      { body: 'rolled back', properties: { local: 'rollback' } },
      { body: 'committed', properties: { local: 'commit' } },
      { body: 'checked', properties: { checked: 'commit' } },
    ]);
    await sendAll('spring', 'sync', [
      { body: 'tagged', tag: 'paid', properties: { amount: '1' } },
      { body: 'large', tag: 'open', properties: { amount: '9' } },
      { body: 'delayed', delayLevel: 1 },
      { body: 'failing', properties: { fail: 'once' } },
    ]);
    const others = ['async', 'oneway', 'batch'] as const;
    for (const how of others)
      await sendAll(
        'spring',
        how,
        numbers(2, how).map((body) => ({ body })),
      );
    const all = [
      'committed',
      'checked',
      'tagged',
      'large',
      'delayed',
      'failing',
      ...others.flatMap((how) => numbers(2, how)),
    ];
    await untilAll(driver.received('spring-broadcasting'), all);
    await untilAll(driver.received('spring-tags'), ['tagged']);
    await untilAll(driver.received('spring-sql'), ['large']);
    const pushed = driver.received('spring-push');
    await until('all messages and the retry are received', () => pushed.length > all.length, WAIT_MS);
    expect(sorted(bodies(pushed))).toEqual(sorted([...all, 'failing']));
    expect(bodies([...driver.received('spring-tags'), ...driver.received('spring-sql')])).toEqual(['tagged', 'large']);
  });

  test.concurrent('an orderly listener gets the messages of a key in order', async () => {
    await sendAll(
      'spring-order',
      'selector',
      numbers(30).map((body) => ({ body, selector: 7 })),
    );
    await untilAll(driverOf().received('spring-orderly'), numbers(30));
    expect(bodies(driverOf().received('spring-orderly'))).toEqual(numbers(30));
  });

  test.concurrent('the template receives', async () => {
    await sendAll(
      'spring-lite',
      'sync',
      numbers(8).map((body) => ({ body })),
    );
    await untilAll(driverOf().received('spring-lite'), numbers(8));
  });
}
