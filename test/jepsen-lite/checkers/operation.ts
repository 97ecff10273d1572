import type { HistoryLine, ReadRun } from '../history.ts';

/** An invocation with its completion. */
export interface Operation {
  readonly f: string;
  readonly process: number;
  readonly type: 'ok' | 'fail' | 'info';
  readonly invoked: HistoryLine;
  /** null: the history has no completion. */
  readonly completed: HistoryLine | null;
}

/** Messages of one queue that a reader received. */
export interface Shown {
  readonly queue: string;
  readonly runs: readonly ReadRun[];
}

/** @returns the messages that this operation received, by `poll`, `pop` or `read`; nothing unless it succeeded */
export function shownBy({ f, type, completed }: Operation): readonly Shown[] {
  if (completed === null || type !== 'ok') return [];
  if (f === 'poll' || f === 'pop') return (completed.value as { polls: readonly Shown[] }).polls;
  return f === 'read' ? [completed.value as Shown] : [];
}

/** A violation of a guarantee. */
export interface Anomaly {
  readonly checker: string;
  readonly text: string;
  /** History indexes of the lines that prove it. */
  readonly indexes: readonly number[];
}

/** Finds one kind of anomaly. The result depends only on the history. */
export interface Checker {
  readonly name: string;
  /** Called for each invocation, in the order of time. */
  invoked?(line: HistoryLine): void;
  /** Called when an operation completes. Operations without a completion follow at the end, as info. */
  operation?(operation: Operation): void;
  end(): readonly Anomaly[];
}

/** A checker that has a row in the report. The others only collect facts for these. */
export interface GuaranteeChecker extends Checker {
  /** One sentence for users. */
  readonly guarantee: string;
  /** The number of cases that it has checked, after end(). Without any, finding no anomaly proves nothing. */
  seen(): number;
  /** Readable summary of these cases. */
  looked(): string;
}

/** Maximum number of stored anomalies of one kind; the rest are only counted. */
export const MAX_ANOMALIES = 100;

/** Collects up to MAX_ANOMALIES anomalies. */
export class Findings {
  readonly #checker: string;
  readonly all: Anomaly[] = [];
  total = 0;

  constructor(checker: string) {
    this.#checker = checker;
  }

  add(text: string, ...indexes: readonly number[]): void {
    this.total++;
    const shown = [...new Set(indexes.filter((index) => index >= 0))];
    if (this.all.length < MAX_ANOMALIES) this.all.push({ checker: this.#checker, text, indexes: shown });
    else if (this.all.length === MAX_ANOMALIES)
      this.all.push({ checker: this.#checker, text: 'more of the same are left out', indexes: [] });
  }
}

/**
 * Feeds a history to checkers in the order of time.
 * @returns the number of operations, by f and type
 * @throws Error when a process begins an operation before its previous one ended: the history is malformed
 */
export function feed(
  lines: Iterable<HistoryLine>,
  checkers: readonly Checker[],
  nemesis: (line: HistoryLine) => void,
): OperationCounts {
  const open = new Map<number, HistoryLine>();
  const counts = new OperationCounts();
  const complete = (operation: Operation): void => {
    counts.add(operation);
    for (const checker of checkers) checker.operation?.(operation);
  };
  for (const line of lines) {
    if (line.process === 'nemesis') {
      nemesis(line);
      continue;
    }
    const invoked = open.get(line.process);
    if (line.type === 'invoke') {
      if (invoked !== undefined)
        throw new Error(`process ${line.process} begins at ${line.index} while ${invoked.index} is under way`);
      open.set(line.process, line);
      for (const checker of checkers) checker.invoked?.(line);
      continue;
    }
    if (invoked === undefined) throw new Error(`process ${line.process} ends at ${line.index} what it did not begin`);
    open.delete(line.process);
    complete({ f: line.f, process: line.process, type: line.type, invoked, completed: line });
  }
  for (const [process, invoked] of open) complete({ f: invoked.f, process, type: 'info', invoked, completed: null });
  return counts;
}

export class OperationCounts {
  readonly byName = new Map<string, { ok: number; fail: number; info: number }>();
  ok = 0;
  all = 0;

  add({ f, type }: Operation): void {
    const counts = this.byName.get(f) ?? { ok: 0, fail: 0, info: 0 };
    this.byName.set(f, counts);
    counts[type]++;
    if (type === 'ok') this.ok++;
    this.all++;
  }
}
