/**
 * The world of one generated handler: what was sent, the places that it writes to, and its own record of what it has
 * seen and done.
 */
import type { ReceivedMessage } from '../../../../src/index.ts';

/** When the work fails. With several sinks, only the last one does. */
export type Fault =
  | { readonly of: 'nothing' }
  | { readonly of: 'one message'; readonly index: number; readonly times: number }
  | { readonly of: 'all messages'; readonly forMs: number };

export interface Order {
  readonly id: string;
  total: number;
  readonly note: string;
}

export interface Call {
  readonly ids: readonly string[];
  hasFailed: boolean;
}

export const contentOf = ({ data, properties }: Pick<ReceivedMessage, 'data' | 'properties'>, text: string): string =>
  JSON.stringify({ data, currency: properties['currency'], text });

export class Journal {
  /** By message id. */
  readonly sent = new Map<string, { readonly id: string; readonly content: string }>();
  readonly calls: Call[] = [];
  /** What attempts have seen in place of what was sent. */
  readonly changed: string[] = [];
  /** Orders for which the handler has made a result. */
  readonly withResult = new Set<string>();
  /** Orders that were written to one place more than once. */
  readonly repeated = new Set<string>();
  readonly #fault: Fault;
  readonly #sinks: number;
  readonly #nowMs: () => number;
  readonly #written = new Set<string>();
  readonly #skipped = new Set<string>();
  #failures = 0;
  #firstWriteMs: number | undefined;

  constructor(fault: Fault, sinks: number, nowMs: () => number) {
    this.#fault = fault;
    this.#sinks = sinks;
    this.#nowMs = nowMs;
  }

  get ids(): string[] {
    return [...this.sent.values()].map(({ id }) => id);
  }

  /** Goes by the message id, which no habit changes. */
  idOf({ msgId }: Pick<ReceivedMessage, 'msgId'>): string {
    return this.sent.get(msgId)?.id ?? `unknown message ${msgId}`;
  }

  begin(messages: readonly ReceivedMessage[]): Call {
    for (const message of messages) {
      const content = readable(message);
      if (content !== this.sent.get(message.msgId)?.content)
        this.changed.push(`${this.idOf(message)}: ${content.slice(0, 100)}`);
    }

    const call = { ids: messages.map((message) => this.idOf(message)), hasFailed: false };
    this.calls.push(call);
    return call;
  }

  lastCallOf(id: string): Call | undefined {
    return this.calls.findLast(({ ids }) => ids.includes(id));
  }

  /** The handler needs no work for this order. */
  skip(id: string): void {
    this.#skipped.add(id);
  }

  /** One statement, which stores all orders or none. @returns whether it has succeeded */
  write(call: Call, ids: readonly string[], sink: number): boolean {
    if (sink === this.#sinks - 1 && this.#fails(ids)) {
      call.hasFailed = true;
      return false;
    }

    for (const id of ids) {
      if (this.#written.has(`${id} in ${sink}`)) this.repeated.add(id);
      this.#written.add(`${id} in ${sink}`);
    }
    return true;
  }

  isDone(id: string): boolean {
    const sinks = Array.from({ length: this.#sinks }, (_, sink) => sink);
    return this.#skipped.has(id) || sinks.every((sink) => this.#written.has(`${id} in ${sink}`));
  }

  #fails(ids: readonly string[]): boolean {
    const fault = this.#fault;
    this.#firstWriteMs ??= this.#nowMs();
    if (fault.of === 'nothing') return false;
    if (fault.of === 'all messages') return this.#nowMs() < this.#firstWriteMs + fault.forMs;
    return ids.includes(this.ids[fault.index % this.sent.size] as string) && this.#failures++ < fault.times;
  }
}

function readable(message: ReceivedMessage): string {
  try {
    return contentOf(message, message.text());
  } catch (error) {
    return String(error);
  }
}
