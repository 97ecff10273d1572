/** Chains of causes can be circular. */
const MAX_CAUSES = 5;

/** The fields that are shown. Others may hold credentials or the data of a request. */
interface Thrown {
  readonly name?: unknown;
  readonly message?: unknown;
  readonly cause?: unknown;
  /** Of an AggregateError. */
  readonly errors?: unknown;
}

/**
 * Name and message of a value that a user's function threw, and of its causes. It need not be an instance of Error:
 * test runners load code into another realm, and some libraries throw plain objects. Never throws itself.
 */
export function thrownText(thrown: unknown): string {
  return [ownText(thrown), ...causesOf(thrown)].join('; caused by ');
}

/**
 * Name and message of each cause, outermost first: `fetch failed` alone does not say what failed. A cause whose message
 * an outer error repeats is left out. Never throws.
 */
export function causesOf(thrown: unknown): string[] {
  const texts: string[] = [];
  let shown = ownText(thrown);
  let cause = causeOf(thrown);
  for (let depth = 0; cause !== undefined && cause !== null && depth < MAX_CAUSES; depth++) {
    const message = fieldOf(cause, 'message') ?? (typeof cause === 'object' ? undefined : ownText(cause));
    if (typeof message === 'string' && !repeats(shown, message)) {
      texts.push(ownText(cause));
      shown += `\n${message}`;
    }
    cause = causeOf(cause);
  }
  return texts;
}

/** A wrapper puts the message of its cause at the end of a line. */
const repeats = (shown: string, message: string): boolean => `${shown}\n`.includes(`${message}\n`);

/** If Node cannot connect to any address of a name, it throws an AggregateError without message or cause. */
function causeOf(thrown: unknown): unknown {
  const errors = fieldOf(thrown, 'errors');
  return (
    fieldOf(thrown, 'cause') ??
    (fieldOf(thrown, 'name') === 'AggregateError' && Array.isArray(errors) ? errors[0] : undefined)
  );
}

function ownText(thrown: unknown): string {
  if (typeof thrown !== 'object' || thrown === null) return String(thrown);
  const name = fieldOf(thrown, 'name');
  const message = fieldOf(thrown, 'message');
  if (typeof message !== 'string') return 'object';
  return typeof name === 'string' ? `${name}: ${message}` : message;
}

function fieldOf(thrown: unknown, name: keyof Thrown): unknown {
  try {
    return (thrown as Thrown | null | undefined)?.[name];
  } catch {
    return undefined;
  }
}
