import { createRequire } from 'node:module';

/**
 * The part of `@opentelemetry/api` that the client uses. It is declared here so that only users who trace need the
 * package. The module itself can be passed: `import * as api from '@opentelemetry/api'`.
 */
export interface OpenTelemetryApi {
  readonly trace: {
    getTracer(name: string, version?: string): OtelTracer;
    getTracerProvider(): unknown;
    /** `span` comes from startSpan(); its full type is only in the package. */
    setSpan(context: OtelContext, span: never): OtelContext;
    setSpanContext(context: OtelContext, spanContext: OtelSpanContext): OtelContext;
    isSpanContextValid(spanContext: OtelSpanContext): boolean;
  };
  readonly context: { active(): OtelContext; with<T>(context: OtelContext, work: () => T): T };
  readonly propagation?: {
    inject(context: OtelContext, carrier: Record<string, string>): void;
    extract(context: OtelContext, carrier: Readonly<Record<string, string>>): OtelContext;
    fields(): string[];
  };
  readonly ROOT_CONTEXT: OtelContext;
  createTraceState(text?: string): OtelTraceState;
}

export interface OtelContext {
  getValue(key: symbol): unknown;
  setValue(key: symbol, value: unknown): OtelContext;
  deleteValue(key: symbol): OtelContext;
}
export interface OtelTraceState {
  set(key: string, value: string): OtelTraceState;
  unset(key: string): OtelTraceState;
  get(key: string): string | undefined;
  serialize(): string;
}
export interface OtelSpanContext {
  readonly traceId: string;
  readonly spanId: string;
  readonly traceFlags: number;
  readonly traceState?: OtelTraceState;
  readonly isRemote?: boolean;
}
export interface OtelSpan {
  spanContext(): OtelSpanContext;
  setAttributes(attributes: Readonly<Record<string, string | number>>): unknown;
  setStatus(status: { readonly code: number; readonly message?: string }): unknown;
  recordException?(exception: Error | string): void;
  end(endTime?: number): void;
}
export interface OtelTracer {
  startSpan(
    name: string,
    options: {
      readonly kind: number;
      readonly attributes: Readonly<Record<string, string | number>>;
      readonly startTime?: number;
      readonly links?: { context: OtelSpanContext }[];
    },
    context: OtelContext,
  ): OtelSpan;
}

/** The API's numbers, which are the same in every version. */
export const SpanKind = { client: 2, producer: 3, consumer: 4 } as const;
export const STATUS_ERROR = 2;

/** The global under which every 1.x version of the API keeps what is registered. */
const REGISTRY = Symbol.for('opentelemetry.js.api.1');

/** The API's placeholder for a tracer provider that is registered later. */
interface Proxy {
  getDelegateTracer?(name: string): unknown;
}

/** @returns the API of this process; null if the package is not installed or no tracer provider is registered yet */
export function registeredOpenTelemetry(): OpenTelemetryApi | null {
  // The package is always installed, because the broker's metrics library needs it. Load it only in a process that uses
  // it.
  if (!(REGISTRY in globalThis)) return null;
  try {
    const api = createRequire(import.meta.url)('@opentelemetry/api') as OpenTelemetryApi;
    const provider = api.trace.getTracerProvider() as Proxy;
    // Without a provider, all spans would be created in vain.
    return provider.getDelegateTracer !== undefined && provider.getDelegateTracer('ledgermq') === undefined
      ? null
      : api;
  } catch {
    return null;
  }
}
