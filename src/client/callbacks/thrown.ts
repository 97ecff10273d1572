/** Chains of causes can be circular. */
const MAX_CAUSES = 5;
/** An object without a message is described by these fields. */
const STATUS_FIELDS = ['status', 'statusCode', 'statusText', 'code'] as const;
/** If it has none of them, by the names of so many others. */
const MAX_NAMES = 5;
/** So much of a message decides its kind. */
const KIND_CHARACTERS = 120;
const HTTP_STATUS = /^[45]\d\d\W*$/;

/** The fields that are shown. Others may hold credentials or the data of a request. */
interface Thrown {
  readonly name?: unknown;
  readonly message?: unknown;
  readonly cause?: unknown;
  readonly stack?: unknown;
  /** Of an AggregateError. */
  readonly errors?: unknown;
  /** Of a Response of fetch(), and of the objects that HTTP libraries throw. */
  readonly status?: unknown;
  readonly statusCode?: unknown;
  readonly statusText?: unknown;
  readonly code?: unknown;
  readonly constructor?: unknown;
}

/**
 * Name and message of a value that a user's function threw, and of its causes. It need not be an instance of Error:
 * test runners load code into another realm, and some libraries throw plain objects. Never throws itself.
 */
export function thrownText(thrown: unknown): string {
  return [ownText(thrown), ...causesOf(thrown)].join('; caused by ');
}

/**
 * The frames of an error and of its causes. They lack the messages, so that the failures of different jobs can share
 * them. Never throws.
 */
export function framesOf(thrown: unknown): string {
  const parts: string[] = [];
  for (let each = thrown; each !== undefined && each !== null && parts.length <= MAX_CAUSES; each = causeOf(each)) {
    const stack = fieldOf(each, 'stack');
    const text = typeof stack === 'string' ? stack : '';
    const start = text.indexOf('\n    at ');
    parts.push(start < 0 ? '' : text.slice(start + 1));
  }
  return parts.filter((frames) => frames !== '').join('\ncaused by\n');
}

/** A message without the words that differ from job to job, such as ids, addresses and paths. */
export function messageKindOf(text: string): string {
  const isVariable = (word: string): boolean => /[\d@/]/.test(word) && !HTTP_STATUS.test(word);
  const words = text.slice(0, KIND_CHARACTERS).split(' ');
  return words.filter((word) => !isVariable(word)).join(' ');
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
    const isDescribed = typeof cause !== 'object' || statusOf(cause) !== '';
    const message = fieldOf(cause, 'message') ?? (isDescribed ? ownText(cause) : undefined);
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
  if (typeof message === 'string') return typeof name === 'string' ? `${name}: ${message}` : message;

  const className = fieldOf(fieldOf(thrown, 'constructor'), 'name');
  const isPlain = typeof className !== 'string' || className === '' || className === 'Object';
  const kind = isPlain ? 'an object' : className;
  const content = statusOf(thrown) || namesOf(thrown);
  return content === '' ? kind : `${kind} with ${content}`;
}

/** Such as `status 503, statusText Service Unavailable`. */
function statusOf(thrown: unknown): string {
  return STATUS_FIELDS.flatMap((name) => {
    const value = fieldOf(thrown, name);
    return typeof value === 'number' || (typeof value === 'string' && value !== '') ? [`${name} ${value}`] : [];
  }).join(', ');
}

function namesOf(thrown: object): string {
  try {
    const names = Object.keys(thrown).slice(0, MAX_NAMES);
    return names.length === 0 ? '' : `the fields ${names.join(', ')}`;
  } catch {
    return '';
  }
}

function fieldOf(thrown: unknown, name: keyof Thrown): unknown {
  try {
    return (thrown as Thrown | null | undefined)?.[name];
  } catch {
    return undefined;
  }
}
