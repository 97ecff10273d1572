import { readU32 } from '../../base/bytes.ts';
import { batchCount, batchPropertiesBytes, INDEX_UNIT_BYTES, Unit, unitAt } from '../record-batch.ts';
import { compile, type Program } from './compile.ts';
import { parseExpression } from './parser.ts';

/**
 * Cost of one test of a message, relative to reading one byte of its properties. Used to limit the work of one pull
 * (work()).
 */
const BYTES_PER_TEST = 4;

/**
 * A filter expression over properties, compiled once. Broker and client both use this class, so that they select the
 * same messages. Only the index units and properties of a batch are read, never the bodies.
 */
export class SqlFilter {
  readonly text: string;
  readonly #program: Program;

  /** @throws LedgerError BAD_FILTER, with the position */
  constructor(text: string) {
    this.text = text;
    this.#program = compile(parseExpression(text));
  }

  /**
   * Tests the messages from…to−1 of the batch at `at`, in order.
   * @param bytes contains a checked batch
   * @param wanted is called first, with the position of each message's index unit; null: all messages are tested
   * @returns the first wanted message for which the expression is true; −1: there is none
   */
  firstMatch(
    bytes: Uint8Array,
    at: number,
    from: number,
    to: number,
    wanted: ((unit: number) => boolean) | null = null,
  ): number {
    const { slots } = this.#program;
    const propertiesAt = unitAt(at, batchCount(bytes, at));
    slots.bind(bytes);
    let i = from;
    for (let unit = unitAt(at, from); i < to; i++, unit += INDEX_UNIT_BYTES) {
      if ((wanted === null || wanted(unit)) && this.#matches(bytes, propertiesAt, unit)) break;
    }
    slots.release();
    return i < to ? i : -1;
  }

  /** Tests message `index`; `bytes` is exactly one batch. */
  matches(bytes: Uint8Array, index: number): boolean {
    const { slots } = this.#program;
    slots.bind(bytes);
    const found = this.#matches(bytes, unitAt(0, batchCount(bytes, 0)), unitAt(0, index));
    slots.release();
    return found;
  }

  #matches(bytes: Uint8Array, propertiesAt: number, unit: number): boolean {
    const from = propertiesAt + readU32(bytes, unit + Unit.propertiesAt);
    this.#program.slots.load(from, from + readU32(bytes, unit + Unit.propertiesBytes));
    return this.#program.evaluate() === 1;
  }

  /** Upper bound for the cost of firstMatch(), in bytes read or their equivalent. */
  work(bytes: Uint8Array, at: number): number {
    const count = batchCount(bytes, at);
    return batchPropertiesBytes(bytes, at) + count * (INDEX_UNIT_BYTES + BYTES_PER_TEST * this.#program.tests);
  }
}
