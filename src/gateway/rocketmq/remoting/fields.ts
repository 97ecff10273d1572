import { RemotingError, ResponseCode } from './codes.ts';
import { isObject } from './frame.ts';

/** Bodies of requests are parsed in one step. A heartbeat with a thousand subscriptions has a fifth of this size. */
const MAX_JSON_BYTES = 1024 * 1024;
const MAX_QUOTED = 64;
const INTEGER = /^-?\d{1,19}$/;

/**
 * Reads the fields of a header, or of an object in a JSON body. A field without a fallback is required. All methods
 * throw RemotingError, which names the field.
 */
export class Fields {
  readonly #values: Readonly<Record<string, unknown>>;

  constructor(values: Readonly<Record<string, unknown>>) {
    this.#values = values;
  }

  /** Parses a body that is a JSON object. */
  static ofJson(body: Buffer): Fields {
    if (body.length > MAX_JSON_BYTES)
      throw invalid(`the body has ${body.length} bytes; the limit is ${MAX_JSON_BYTES}`);
    let value: unknown;
    try {
      value = JSON.parse(body.toString());
    } catch {
      throw invalid('the body of the request is not valid JSON');
    }
    if (!isObject(value)) throw invalid('the body of the request is not a JSON object');
    return new Fields(value);
  }

  has(name: string): boolean {
    return (this.#values[name] ?? null) !== null;
  }

  text(name: string, fallback?: string): string {
    const value = this.#value(name, fallback);
    if (typeof value === 'object') throw wrong(name, 'a text', value);
    return String(value);
  }

  /** An integer of at most 53 bits. It may be negative. */
  integer(name: string, fallback?: number): number {
    const value = this.#value(name, fallback);
    const number = typeof value === 'string' && INTEGER.test(value) ? Number(value) : value;
    if (!Number.isSafeInteger(number)) throw wrong(name, 'an integer', value);
    return number as number;
  }

  /** An integer of 64 bits. Only headers keep all its digits, because they have it as a text. */
  long(name: string): bigint {
    const value = this.text(name);
    if (!INTEGER.test(value)) throw wrong(name, 'an integer', value);
    return BigInt(value);
  }

  /** The client for C++ writes 0 and 1. */
  boolean(name: string, fallback?: boolean): boolean {
    const value = this.text(name, fallback?.toString());
    if (value === 'true' || value === '1') return true;
    if (value === 'false' || value === '0') return false;
    throw wrong(name, 'true or false', value);
  }

  /**
   * A constant of an enum. The client for C++ writes its position, and the one for Go may write its name in lower case.
   * @param names in the order of RocketMQ's declaration
   * @returns undefined if the field is missing, or is none of them
   */
  constant<const N extends string>(name: string, names: readonly N[]): N | undefined {
    const value = this.text(name, '').toUpperCase();
    return names.find((each, position) => value === each || value === String(position));
  }

  object(name: string): Fields {
    const value = this.#value(name, undefined);
    if (!isObject(value)) throw wrong(name, 'an object', value);
    return new Fields(value);
  }

  integers(name: string): number[] {
    const list = this.#value(name, undefined);
    if (!Array.isArray(list) || !list.every(Number.isSafeInteger)) throw wrong(name, 'a list of integers', list);
    return list;
  }

  /** The names and values of an object whose values are texts. A missing object is empty. */
  entries(name: string): [string, string][] {
    const object = this.has(name) ? this.object(name) : new Fields({});
    return Object.keys(object.#values).map((key) => [key, object.text(key, '')]);
  }

  /** A missing list is empty. */
  objects(name: string): Fields[] {
    const list = this.#value(name, []);
    if (!Array.isArray(list) || !list.every(isObject)) throw wrong(name, 'a list of objects', list);
    return list.map((value) => new Fields(value));
  }

  #value(name: string, fallback: unknown): unknown {
    const value = this.#values[name] ?? fallback;
    if (value === undefined) throw invalid(`the request has no field ${name}`);
    return value;
  }
}

const invalid = (text: string): RemotingError => new RemotingError(ResponseCode.INVALID_PARAMETER, text);

function wrong(name: string, allowed: string, value: unknown): RemotingError {
  // A nested value may be too deep to be written.
  const shown = typeof value === 'object' ? '' : `, not ${JSON.stringify(String(value).slice(0, MAX_QUOTED))}`;
  return invalid(`the field ${name} must be ${allowed}${shown}`);
}
