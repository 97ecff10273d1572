/** Return values of RocketMQ listeners that request a retry. Treating them as success would lose the messages. */
const AGAIN: ReadonlySet<unknown> = new Set(['RECONSUME_LATER', 'SUSPEND_CURRENT_QUEUE_A_MOMENT', 'FAILURE']);

/** @param returned the handler's return value; any other value is ignored @returns null: the messages are processed */
export function failureOf(returned: unknown): Error | null {
  return typeof returned === 'string' && AGAIN.has(returned) ? withoutStack(`the handler returned ${returned}`) : null;
}

/** The handler has returned, so a stack would show only the consumer's own frames. Recording them would slow each retry. */
function withoutStack(message: string): Error {
  const { stackTraceLimit } = Error;
  // Reflect.set does not throw if the application has frozen Error.
  Reflect.set(Error, 'stackTraceLimit', 0);
  const error = new Error(message);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  return error;
}

export function isPromiseLike(value: unknown): value is Promise<unknown> {
  return typeof value === 'object' && value !== null && 'then' in value;
}
