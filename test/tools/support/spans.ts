import * as api from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { InMemorySpanExporter, type ReadableSpan, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';

/** OpenTelemetry of this process, as an application would set it up, keeping its spans in memory. */
export class RecordedSpans {
  readonly #exporter = new InMemorySpanExporter();

  constructor() {
    const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: this.#exporter })] });
    api.trace.setGlobalTracerProvider(provider);
    api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  }

  /** Finished spans, in the order in which they ended. */
  get all(): readonly ReadableSpan[] {
    return this.#exporter.getFinishedSpans();
  }

  named(name: string): readonly ReadableSpan[] {
    return this.all.filter((span) => span.name === name);
  }

  forget(): void {
    this.#exporter.reset();
  }

  unregister(): void {
    api.trace.disable();
    api.context.disable();
  }
}

export const idOf = (span: ReadableSpan | undefined): string => span?.spanContext().spanId ?? 'none';
export const parentOf = (span: ReadableSpan | undefined): string => span?.parentSpanContext?.spanId ?? 'root';
