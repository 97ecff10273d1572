import type * as OpenTelemetry from '@opentelemetry/api';
import { expect, onTestFinished, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { startTestBroker } from '../../../src/testing.ts';
import { RecordedSpans } from '../../tools/support/spans.ts';
import { loadLowest } from './peers.ts';

test('with the lowest version of the API, a job belongs to the trace that has added it', async () => {
  const api = await loadLowest<typeof OpenTelemetry>('@opentelemetry/api');
  const spans = new RecordedSpans();
  onTestFinished(() => spans.unregister());
  await using broker = await startTestBroker();
  await using client = new LedgerClient({ endpoints: broker.endpoint, openTelemetry: api });
  const mails = client.jobs('mails');
  await mails.create();

  const handled = Promise.withResolvers<string | undefined>();
  await mails.work(() => handled.resolve(api.trace.getActiveSpan()?.spanContext().traceId));
  const checkout = api.trace.getTracer('shop').startSpan('checkout');
  await api.context.with(api.trace.setSpan(api.context.active(), checkout), () => mails.add('receipt'));

  expect(api.trace.isSpanContextValid(checkout.spanContext())).toBe(true);
  expect(await handled.promise).toBe(checkout.spanContext().traceId);
});
