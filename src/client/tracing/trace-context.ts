/**
 * The application's propagators write and read the context of a message, with its baggage. Unless one of them handles
 * W3C Trace Context, this file does, so that a trace also continues in a process without propagators.
 */
import type { OpenTelemetryApi, OtelContext, OtelSpanContext } from './open-telemetry.ts';

/** Properties with the W3C Trace Context of a message. A `traceparent` that the user has set takes precedence. */
const TRACEPARENT = 'traceparent';
const TRACESTATE = 'tracestate';

/** version - trace id - span id - flags. Fields that later versions append are ignored. */
const PATTERN = /^(?!ff)([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;
/** The standard requires that at least this length is propagated. */
const MAX_TRACESTATE_CHARACTERS = 512;

export function traceProperties({
  traceId,
  spanId,
  traceFlags,
  traceState,
}: OtelSpanContext): (readonly [string, string])[] {
  const flags = (traceFlags & 0xff).toString(16).padStart(2, '0');
  const list: (readonly [string, string])[] = [[TRACEPARENT, `00-${traceId}-${spanId}-${flags}`]];
  const state = traceState?.serialize() ?? '';
  if (state !== '' && state.length <= MAX_TRACESTATE_CHARACTERS) list.push([TRACESTATE, state]);
  return list;
}

/** @returns null if the text is not a valid traceparent */
export function parseTraceparent(
  api: OpenTelemetryApi,
  traceparent: string,
  tracestate: string | undefined,
): OtelSpanContext | null {
  const [, version, traceId = '', spanId = '', flags = '', rest] = PATTERN.exec(traceparent) ?? [];
  if (version === undefined || (version === '00' && rest !== undefined)) return null;
  const traceState = tracestate === undefined ? {} : { traceState: api.createTraceState(tracestate) };
  const context = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true, ...traceState };
  return api.trace.isSpanContextValid(context) ? context : null;
}

type Properties = Readonly<Record<string, string>>;

const propagatesW3c = ({ propagation }: OpenTelemetryApi): boolean =>
  propagation?.fields().includes(TRACEPARENT) === true;

/** Takes the error of a propagator. */
type Warn = (error: unknown) => void;

/**
 * @param span the active span of `context`
 * @returns the properties to add to a message, whose own ones take precedence
 */
export function injected(
  api: OpenTelemetryApi,
  context: OtelContext,
  span: OtelSpanContext,
  own: Properties,
  warn: Warn,
): [string, string][] {
  const carrier: Record<string, string> = propagatesW3c(api) ? {} : Object.fromEntries(traceProperties(span));
  try {
    api.propagation?.inject(context, carrier);
  } catch (error) {
    warn(error);
  }
  // A tracestate belongs to its traceparent.
  if (own[TRACEPARENT] !== undefined) delete carrier[TRACESTATE];
  return Object.entries(carrier).filter(([name]) => own[name] === undefined);
}

/** @returns `base` with the context that the properties of a message carry */
export function extracted(api: OpenTelemetryApi, properties: Properties, base: OtelContext, warn: Warn): OtelContext {
  const traceparent = properties[TRACEPARENT];
  const remote =
    traceparent === undefined || propagatesW3c(api) ? null : parseTraceparent(api, traceparent, properties[TRACESTATE]);
  const context = remote === null ? base : api.trace.setSpanContext(base, remote);
  try {
    return api.propagation?.extract(context, properties) ?? context;
  } catch (error) {
    warn(error);
    return context;
  }
}
