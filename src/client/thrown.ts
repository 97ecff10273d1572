/**
 * Name and message of a value that a user's function threw. It need not be an instance of Error: test runners load code into another
 * realm, and some libraries throw plain objects. Never throws itself.
 */
export function thrownText(thrown: unknown): string {
  if (typeof thrown !== 'object' || thrown === null) return String(thrown);
  try {
    const { name, message } = thrown as { readonly name?: unknown; readonly message?: unknown };
    // Other fields are not shown: they may hold credentials or the data of a request.
    if (typeof message !== 'string') return 'object';
    return typeof name === 'string' ? `${name}: ${message}` : message;
  } catch {
    return 'object';
  }
}
