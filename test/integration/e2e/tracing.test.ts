import * as api from '@opentelemetry/api';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { idOf, parentOf, RecordedSpans } from '../../tools/support/spans.ts';
import { TestCluster, until } from './test-cluster.ts';

let cluster: TestCluster;
const spans = new RecordedSpans();
beforeAll(async () => {
  cluster = await TestCluster.start();
});
afterAll(async () => {
  await cluster.stop();
  spans.unregister();
});

test('one trace over two topics and three replicas: what a handler sends belongs to the message that it handles', async () => {
  await cluster.createTopic('traced-orders', 2);
  await cluster.createTopic('traced-invoices', 1);
  const client = cluster.client();
  const producer = client.producer();
  const orders = client.consumer({
    group: 'traced-orders',
    topics: ['traced-orders'],
    consumeFromWhere: 'first',
    handler: async (order) =>
      void (await producer.send({ topic: 'traced-invoices', body: `invoice of ${order.text()}` })),
  });
  const invoices: string[] = [];
  const last = client.consumer({
    group: 'traced-invoices',
    topics: ['traced-invoices'],
    consumeFromWhere: 'first',
    handler: (invoice) => void invoices.push(invoice.text()),
  });
  await Promise.all([orders.start(), last.start()]);
  const outer = api.trace.getTracer('shop').startSpan('checkout');
  await api.context.with(api.trace.setSpan(api.context.active(), outer), () =>
    producer.send({ topic: 'traced-orders', body: 'order 1' }),
  );
  outer.end();
  // The expected chain of spans, each the child of the previous one.
  const way = [
    'send traced-orders',
    'receive traced-orders',
    'process traced-orders',
    'send traced-invoices',
    'receive traced-invoices',
    'process traced-invoices',
  ];
  // The handler's span ends when its send is acknowledged. The invoice may be processed before that.
  await until('every step is told', () => way.every((name) => spans.named(name).length === 1));
  expect(invoices).toHaveLength(1);
  const found = way.map((name) => spans.named(name)[0]);
  expect(found.map(parentOf)).toEqual([outer.spanContext().spanId, ...found.slice(0, -1).map(idOf)]);
  expect(parentOf(spans.named('store traced-invoices')[0])).toBe(idOf(found[3]));
  expect(new Set(found.map((span) => span?.spanContext().traceId))).toEqual(new Set([outer.spanContext().traceId]));
  // The spans must start in the order send, receive, process.
  const starts = found.map((span) => (span?.startTime[0] ?? 0) * 1e9 + (span?.startTime[1] ?? 0));
  expect(starts.slice(0, 3)).toEqual(starts.slice(0, 3).toSorted((a, b) => a - b));
  await Promise.all([orders.close(), last.close()]);
});
