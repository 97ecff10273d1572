import type { ErrorCode } from '../../../protocol/errors.ts';
import type { Quota } from '../../../protocol/operations/quotas.ts';
import { StateLimits } from '../../limits.ts';
import type { CommandsIn } from '../../state/command.ts';
import type { CommandOf } from '../../state/commands.ts';
import { type CommandHandler, type CommandResult, resultOf, type StateTable } from '../../state/state-table.ts';
import type { QUOTA_COMMANDS } from './commands.ts';

/** Value of a limit that is not set. */
export const NO_LIMIT = -1;
const MAX_NAME_CHARACTERS = 255;
const PREFIX_MARK = '*';

type PackedQuota = [
  kind: Quota['kind'],
  name: string,
  each: boolean,
  bytes: number,
  messages: number,
  connections: number,
  topics: number,
];

/** Says why a quota is invalid; null if it is valid. Called before the proposal and at apply, which must agree. */
export function quotaFault(quota: Quota): string | null {
  const { kind, name, each, bytesPerSecond, messagesPerSecond, connections, topics } = quota;
  if (kind !== 'client' && kind !== 'namespace') return 'a quota needs a client or a namespace';
  if (name === '' || name.length > MAX_NAME_CHARACTERS)
    return `the name of a quota must have 1…${MAX_NAME_CHARACTERS} characters`;
  if (kind === 'namespace' && (each || !/^[a-zA-Z0-9_-]+$/.test(name)))
    return 'a quota for a namespace needs its full name (letters, digits, _ and -), without * and without --each';
  for (const limit of [bytesPerSecond, messagesPerSecond, connections, topics]) {
    if (!Number.isSafeInteger(limit) || limit < NO_LIMIT) return 'a limit must be a whole number, or −1 for no limit';
  }
  if (bytesPerSecond === 0 || messagesPerSecond === 0) return 'a limit per second must be at least 1';
  if (kind === 'client' && topics !== NO_LIMIT) return 'only a namespace can have a limit on topics';
  if (kind === 'namespace' && connections !== NO_LIMIT) return 'only a client can have a limit on connections';
  return null;
}

/**
 * Namespace of a topic, as RocketMQ's clients write it: `shop` for `shop%orders`, and for the retry topics of its
 * groups; '' = none.
 */
export function namespaceOf(topic: string): string {
  const start = topic.startsWith('%') ? topic.indexOf('%', 1) + 1 : 0;
  const end = topic.indexOf('%', start);
  return end < 0 ? '' : topic.slice(start, end);
}

/**
 * The quotas that operators have set with `ledgermq quota set`. A quota limits the send rate and the connections of
 * clients, or the send rate and the topics of a namespace. Quotas are replicated, so that every leader of the group
 * enforces the same ones. Their use is only in each replica's memory (quota-meters.ts).
 */
export class Quotas implements StateTable, CommandHandler<typeof QUOTA_COMMANDS> {
  readonly name = 'quotas';
  readonly #byKey = new Map<string, Quota>();
  /** Raised with each change, so that users of a quota know when to look it up again. */
  version = 0;

  get size(): number {
    return this.#byKey.size;
  }

  /** Sorted by kind and name. */
  all(): Quota[] {
    return [...this.#byKey.entries()].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, quota]) => quota);
  }

  ofNamespace(namespace: string): Quota | undefined {
    return this.#byKey.get(keyOf('namespace', namespace));
  }

  /** The client's own quota; else that of the longest matching prefix (`billing-*`); else none. */
  ofClient(clientId: string): Quota | undefined {
    const own = this.#byKey.get(keyOf('client', clientId));
    if (own !== undefined) return own;
    for (let length = clientId.length; length >= 0; length--) {
      const found = this.#byKey.get(keyOf('client', clientId.slice(0, length) + PREFIX_MARK));
      if (found !== undefined) return found;
    }
    return undefined;
  }

  handle(command: CommandsIn<typeof QUOTA_COMMANDS>): CommandResult {
    if (command.type === 'quotaSet') return resultOf(this.#set(command));
    if (command.type === 'quotaRemove') return resultOf(this.#remove(command));
    return resultOf('INTERNAL');
  }

  #set({ type: _, ...quota }: CommandOf<'quotaSet'>): ErrorCode | null {
    if (quotaFault(quota) !== null) return 'BAD_REQUEST';
    const key = keyOf(quota.kind, quota.name);
    if (!this.#byKey.has(key) && this.#byKey.size >= StateLimits.maxQuotas) return 'TOO_MANY';
    this.#byKey.set(key, quota);
    this.version++;
    return null;
  }

  #remove({ kind, name }: { readonly kind: Quota['kind']; readonly name: string }): ErrorCode | null {
    if (this.#byKey.delete(keyOf(kind, name))) this.version++;
    return null;
  }

  clear(): void {
    this.#byKey.clear();
    this.version++;
  }

  pack(): unknown {
    return this.all().map((quota): PackedQuota => {
      const { kind, name, each, bytesPerSecond, messagesPerSecond, connections, topics } = quota;
      return [kind, name, each, bytesPerSecond, messagesPerSecond, connections, topics];
    });
  }

  unpack(packed: unknown): void {
    for (const [kind, name, each, bytesPerSecond, messagesPerSecond, connections, topics] of packed as PackedQuota[]) {
      this.#byKey.set(keyOf(kind, name), { kind, name, each, bytesPerSecond, messagesPerSecond, connections, topics });
    }
    this.version++;
  }
}

function keyOf(kind: Quota['kind'], name: string): string {
  return `${kind} ${name}`;
}
