import { expect, test } from 'vitest';
import { Op, type ResponseBody } from '../../../../../src/protocol/operations.ts';
import { SecuredBroker } from '../../../../tools/support/broker/secured.ts';
import { type BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';

async function topicsOf(broker: BrokerHarness, user: string, from = 0): Promise<ResponseBody<'keyTopics'>> {
  const session = broker.session(user);
  const id = broker.request(session, Op.keyTopics, {
    key: 'k',
    isDedupKey: false,
    fromTimeMs: 0,
    toTimeMs: 2 ** 50,
    from,
  });
  await expect.poll(() => session.answers.has(id)).toBe(true);
  return session.answers.get(id) as ResponseBody<'keyTopics'>;
}

function withKeyIn(...topics: readonly string[]): SecuredBroker {
  const secured = new SecuredBroker();
  const broker = secured.harness;
  for (const topic of topics) {
    broker.ask(broker.session('admin'), Op.topicPut, newTopic(broker, topic));
    broker.sent(broker.session('admin'), topic, 0, makeBatch({ keys: [['k']] }));
  }
  return secured;
}

test('a user learns of a key only in the topics that it may read', async () => {
  const secured = withKeyIn('orders', 'salaries');
  secured.put('clerk', ['Sub Topic:orders', 'Pub,Get Topic:salaries']);
  expect(await topicsOf(secured.harness, 'admin')).toEqual({ topics: ['orders', 'salaries'] });
  expect(await topicsOf(secured.harness, 'clerk')).toEqual({ topics: ['orders'] });
});

test('a slow index ends the page, and the next page goes on behind it', async () => {
  const broker = withKeyIn('first', 'second', 'third').harness;
  const findKey = broker.ids.findKey.bind(broker.ids);
  broker.ids.findKey = (...search) => {
    broker.clock.advance(300);
    return findKey(...search);
  };
  const { topics, next } = await topicsOf(broker, 'admin');
  expect(topics).toEqual(['first', 'second']);
  expect(await topicsOf(broker, 'admin', next)).toEqual({ topics: ['third'] });
});
