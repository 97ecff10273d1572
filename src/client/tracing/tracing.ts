import type { Clock } from '../../io/clock.ts';
import { asLedgerError, type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import { checkUserProperties, type PropertyList } from '../../protocol/properties.ts';
import { abandonmentOf } from '../attempts/abandonment.ts';
import { firstFailureOf } from '../attempts/verdict.ts';
import { promised } from '../callbacks/promise-like.ts';
import { thrownText } from '../callbacks/thrown.ts';
import type { Warnings } from '../callbacks/warnings.ts';
import type { ReceivedMessage } from '../messages/message.ts';
import { text } from '../options/field.ts';
import type { ConsumeContext, Handler, HandlerResult, Message, SendResult } from '../types.ts';
import {
  type OpenTelemetryApi,
  type OtelContext,
  type OtelSpan,
  type OtelSpanContext,
  type OtelTracer,
  registeredOpenTelemetry,
  SpanKind,
  STATUS_ERROR,
} from './open-telemetry.ts';
import { extracted, injected } from './trace-context.ts';

const LIBRARY = 'ledgermq';
const MESSAGING_SYSTEM = 'ledgermq';

type Operation = 'send' | 'store' | 'receive' | 'process';
type Attributes = Record<string, string | number>;

/** A span, and the context in which it is active. */
interface Scope {
  readonly span: OtelSpan;
  readonly active: OtelContext;
}

/**
 * Creates spans by OpenTelemetry's conventions for messaging. `send` lasts from the call of send() to its outcome; its
 * child `store` from the first transmission to the acknowledgement. `receive` lasts from the arrival in this process to
 * the start of the handler; `process` while the handler runs, and is the active span there. A message carries the
 * context of its `send` in its properties, so that the last two become its descendants. Clients without tracing have
 * null instead, which costs one comparison for each message.
 *
 * Baggage comes from the headers of other people's requests, so a context that cannot be written or read fails neither
 * a send nor a handler.
 */
export class Tracing {
  readonly #api: OpenTelemetryApi;
  readonly #tracer: OtelTracer;
  readonly #clock: Clock;
  readonly #clientId: string;
  readonly #warn: (error: unknown) => void;
  /** The `receive` span of each message: a message that is handled again has arrived only once. */
  readonly #received = new WeakMap<object, Scope>();

  constructor(api: OpenTelemetryApi, clock: Clock, clientId: string, warnings: Warnings) {
    this.#api = api;
    this.#tracer = api.trace.getTracer(LIBRARY);
    this.#clock = clock;
    this.#clientId = clientId;
    this.#warn = warnings.of('tracing');
  }

  /** @param wanted the API; false: no tracing; undefined: trace if a provider is already registered in this process */
  static of(
    wanted: OpenTelemetryApi | false | undefined,
    clock: Clock,
    clientId: string,
    warnings: Warnings,
  ): Tracing | null {
    const api = wanted === undefined ? registeredOpenTelemetry() : wanted;
    return api === null || api === false ? null : new Tracing(api, clock, clientId, warnings);
  }

  /**
   * Starts the `send` span. A message with a traceparent of its own keeps it, and its span becomes a child of that one.
   */
  send(message: Message, bodyBytes: number): SendTrace {
    const own = message.properties ?? {};
    const parent = this.#extracted(own, this.#api.context.active());
    const span = this.#start(
      'send',
      SpanKind.producer,
      message.topic,
      { 'messaging.message.body.size': bodyBytes },
      parent,
    );
    const context = this.#inside(parent, span);
    const properties = injected(this.#api, context, span.spanContext(), own, this.#warn).filter((each) =>
      this.#isAllowed(each),
    );
    const { topic } = message;
    return new SendTrace(span, properties, () => this.#start('store', SpanKind.client, topic, {}, context), this.#warn);
  }

  /** Warns that an entry of the trace context does not travel with its message. */
  leftOut(code: ErrorCode, reason: string): void {
    this.#warn(
      new LedgerError(code, `a message is sent without one entry of its trace context: ${JSON.stringify(reason)}`),
    );
  }

  #isAllowed([name, value]: readonly [string, string]): boolean {
    try {
      checkUserProperties([[name, text.read(value, 'the value of a property')]]);
      return true;
    } catch (error) {
      const { code, detail } = asLedgerError(error);
      this.leftOut(code, detail);
      return false;
    }
  }

  #extracted(properties: Readonly<Record<string, string>>, base: OtelContext): OtelContext {
    return extracted(this.#api, properties, base, this.#warn);
  }

  /** Wraps a handler so that each call is a `process` span. */
  traced(
    handler: Handler<readonly ReceivedMessage[]>,
    group: string,
    hasBatches = false,
  ): Handler<readonly ReceivedMessage[]> {
    return (messages, context) => {
      // A pop consumer also passes on damaged messages, whose trace context and size cannot be read.
      if (messages.some(({ decodable }) => !decodable)) return handler(messages, context);
      const { span, active } = this.#process(messages, group, context.reconsumeTimes, hasBatches);
      const work = (): HandlerResult => this.#api.context.with(active, () => handler(messages, context));
      return this.#during(span, work, context, messages);
    };
  }

  /**
   * Starts the `process` span of a message that is consumed by iteration.
   * @returns a function that ends it, to be called when the message has an outcome or the loop is left
   */
  processing(message: ReceivedMessage, group: string): (failure: PromiseRejectedResult | null) => void {
    const { span } = this.#process([message], group, message.reconsumeTimes);
    return (failure) => (failure === null ? span.end() : fail(span, failure.reason));
  }

  #process(messages: readonly ReceivedMessage[], group: string, reconsumeTimes: number, isBatch = false): Scope {
    const received = messages.map((message) => this.#receive(message, group));
    const [message] = messages as readonly [ReceivedMessage];
    const one = isBatch ? null : (received[0] as Scope);
    // A batch is only linked to its messages. As the child of one, it would pass that one's baggage on for all.
    const parent = one?.active ?? this.#api.ROOT_CONTEXT;
    const attributes = {
      'messaging.consumer.group.name': group,
      'messaging.destination.partition.id': String(message.queueId),
      ...(one === null ? { 'messaging.batch.message_count': messages.length } : placeOf(message)),
      ...(reconsumeTimes === 0 ? {} : { 'messaging.ledgermq.reconsume_times': reconsumeTimes }),
    };
    const links = one === null ? received.map(({ span }) => ({ context: span.spanContext() })) : [];
    const span = this.#start('process', SpanKind.consumer, message.topic, attributes, parent, undefined, links);
    return { span, active: this.#inside(parent, span) };
  }

  #receive(message: ReceivedMessage, group: string): Scope {
    const known = this.#received.get(message.identity);
    if (known !== undefined) return known;
    const parent = this.#extracted(message.properties, this.#api.ROOT_CONTEXT);
    const attributes = {
      'messaging.consumer.group.name': group,
      'messaging.destination.partition.id': String(message.queueId),
      'messaging.message.body.size': message.bodyBytes,
      ...placeOf(message),
    };
    const span = this.#start('receive', SpanKind.client, message.topic, attributes, parent, message.receivedMs);
    span.end(this.#clock.monotonicMs());
    const scope = { span, active: this.#inside(parent, span) };
    this.#received.set(message.identity, scope);
    return scope;
  }

  #during(
    span: OtelSpan,
    work: () => HandlerResult,
    context: ConsumeContext,
    messages: readonly ReceivedMessage[],
  ): HandlerResult {
    let outcome: HandlerResult;
    try {
      outcome = promised(work());
    } catch (error) {
      fail(span, error);
      throw error;
    }
    if (!(outcome instanceof Promise)) {
      endAs(span, outcome, context, messages);
      return outcome;
    }
    // A span is exported when it ends, which a handler that hangs would prevent.
    const abandonment = abandonmentOf(context);
    abandonment.addEventListener('abort', () => fail(span, abandonment.reason));
    return outcome.then(
      (returned) => {
        if (!abandonment.aborted) endAs(span, returned, context, messages);
        return returned;
      },
      (error: unknown) => {
        if (!abandonment.aborted) fail(span, error);
        throw error;
      },
    );
  }

  #inside(context: OtelContext, span: OtelSpan): OtelContext {
    return this.#api.trace.setSpan(context, span as never);
  }

  #start(
    operation: Operation,
    kind: number,
    topic: string,
    more: Attributes,
    parent: OtelContext,
    startTime?: number,
    links: { context: OtelSpanContext }[] = [],
  ): OtelSpan {
    const attributes = {
      'messaging.system': MESSAGING_SYSTEM,
      'messaging.operation.name': operation,
      ...(operation === 'store' ? {} : { 'messaging.operation.type': operation }),
      'messaging.destination.name': topic,
      'messaging.client.id': this.#clientId,
      ...more,
    };
    const options = { kind, attributes, links, ...(startTime === undefined ? {} : { startTime }) };
    return this.#tracer.startSpan(`${operation} ${topic}`, options, parent);
  }
}

/**
 * The spans of one message that is being sent. Its methods run while the client writes frames and reads answers, so the
 * errors of the application's span processors become warnings.
 */
export class SendTrace {
  readonly #span: OtelSpan;
  readonly #startStore: () => OtelSpan;
  readonly #warn: (error: unknown) => void;
  #store: OtelSpan | null = null;
  /** Properties that carry the trace context in the message. */
  readonly properties: PropertyList;

  constructor(span: OtelSpan, properties: PropertyList, startStore: () => OtelSpan, warn: (error: unknown) => void) {
    this.#span = span;
    this.properties = properties;
    this.#startStore = startStore;
    this.#warn = warn;
  }

  /** The message was put into a frame. A retransmission continues the same `store` span. */
  left(): void {
    try {
      this.#store ??= this.#startStore();
    } catch (error) {
      this.#warn(error);
    }
  }

  stored({ msgId, queueId, offset }: SendResult): void {
    const place = {
      'messaging.message.id': msgId,
      'messaging.destination.partition.id': String(queueId),
      ...(offset === null ? {} : { 'messaging.ledgermq.offset': offset }),
    };
    this.#endEach((span) => {
      span.setAttributes(place);
      span.end();
    });
  }

  /** Ends the spans of a one-way message, which gets no acknowledgement. */
  gone(): void {
    this.#endEach((span) => span.end());
  }

  failed(error: LedgerError): void {
    this.#endEach((span) => fail(span, error));
  }

  #endEach(endOne: (span: OtelSpan) => void): void {
    for (const span of [this.#store, this.#span]) {
      try {
        if (span !== null) endOne(span);
      } catch (error) {
        this.#warn(error);
      }
    }
  }
}

function placeOf({ msgId, offset }: ReceivedMessage): Attributes {
  return { 'messaging.message.id': msgId, 'messaging.ledgermq.offset': offset };
}

/** Ends the span of a call that has returned: a handler can also report a failure without throwing. */
function endAs(span: OtelSpan, returned: unknown, context: ConsumeContext, messages: readonly ReceivedMessage[]): void {
  const { ackIndex } = context;
  if (ackIndex !== null) span.setAttributes({ 'messaging.ledgermq.ack_index': ackIndex });

  const failure = firstFailureOf(returned, messages, context);
  if (failure === null) span.end();
  else fail(span, failure.reason);
}

function errorTypeOf(error: unknown): string {
  if (error instanceof LedgerError) return error.code;
  if (error instanceof Error) return error.name;
  return typeof error;
}

function fail(span: OtelSpan, error: unknown): void {
  span.setAttributes({ 'error.type': errorTypeOf(error) });
  span.recordException?.(error instanceof Error ? error : thrownText(error));
  span.setStatus({ code: STATUS_ERROR, message: error instanceof Error ? error.message : thrownText(error) });
  span.end();
}
