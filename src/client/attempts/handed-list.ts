/**
 * A batchHandler's results follow the order of its list. A list that was sorted and then emptied shows nothing of that
 * order, so some of its methods record what they do. A proxy would slow each access.
 */
import { inspect } from 'node:util';

/** The last certain order of each list, with the elements that it has lost at the front. */
const orders = new WeakMap<readonly unknown[], readonly unknown[]>();
/** The length of each list when it was last seen. */
const lengths = new WeakMap<readonly unknown[], number>();
/**
 * The handler has taken messages from the middle or the end of these, or has put some back. Its results may have either
 * order.
 */
const uncertain = new WeakSet<readonly unknown[]>();
/** Watched lists whose first element nobody has read. */
const unread = new WeakSet<readonly unknown[]>();
/** For each list that was sorted or reversed: whether its earlier order is unknown to the handler. */
const sorts = new WeakMap<readonly unknown[], boolean>();

/** A length that has changed unseen, as by push() or a library, makes the order uncertain. */
function checkLength(list: readonly unknown[]): void {
  if (list.length !== lengths.get(list)) uncertain.add(list);
}

function record(list: readonly unknown[]): void {
  if (!uncertain.has(list)) orders.set(list, endingWith(orders.get(list) ?? [], list));
}

function sorting(name: 'sort' | 'reverse'): PropertyDescriptor {
  function value(this: unknown[], ...given: unknown[]): unknown {
    checkLength(this);
    // A second reversal gives the earlier order back. A sort reads the list, so only the first one counts.
    sorts.set(this, name === 'sort' && unread.has(this));

    Reflect.apply(Array.prototype[name], this, given);
    record(this);
    return this;
  }
  return { value, writable: true, configurable: true };
}

function taking(name: 'splice' | 'shift' | 'pop'): PropertyDescriptor {
  function value(this: unknown[], ...given: unknown[]): unknown {
    const { length, 0: first } = this;
    checkLength(this);
    // A library may have reordered the list without its methods. Recording at each removal would take quadratic time.
    if (length === (orders.get(this)?.length ?? length)) record(this);

    const taken: unknown = Reflect.apply(Array.prototype[name], this, given);
    lengths.set(this, this.length);
    if (this.length < length && this[0] === first) uncertain.add(this);
    return taken;
  }
  return { value, writable: true, configurable: true };
}

const SORT = sorting('sort');
const REVERSE = sorting('reverse');
const SPLICE = taking('splice');
const SHIFT = taking('shift');
const POP = taking('pop');

/** The list for a batchHandler. It is the handler's own: it may sort it, or take messages out of it. */
export function handedList<M>(batch: readonly M[]): readonly M[] {
  const list = batch.slice();
  if (list.length === 1) return list;

  lengths.set(list, list.length);
  Object.defineProperty(list, 'sort', SORT);
  Object.defineProperty(list, 'reverse', REVERSE);
  Object.defineProperty(list, 'splice', SPLICE);
  Object.defineProperty(list, 'shift', SHIFT);
  Object.defineProperty(list, 'pop', POP);
  return list;
}

/**
 * Records whether the handler reads its list before it sorts it. Every copy and every loop reads the first element.
 * Reading the list then takes about 0.1 µs more for each message, and shift() and splice() become slow.
 */
export function watchReads(list: readonly unknown[]): void {
  let first = list[0];
  unread.add(list);
  Object.defineProperty(list, 0, {
    get() {
      unread.delete(list);
      return first;
    },
    set(value: unknown) {
      first = value;
    },
  });
  // console.log() would print [Getter/Setter] in place of the first message.
  Object.defineProperty(list, inspect.custom, { value: () => [...list] });
}

export const wasSorted = (list: readonly unknown[]): boolean => sorts.has(list);
/** Whether the handler has sorted its list without having seen the earlier order. */
export const wasSortedUnread = (list: readonly unknown[]): boolean => sorts.get(list) === true;

export interface ListOrder<M> {
  /** The batch itself if the list is unchanged. */
  readonly order: readonly M[];
  /** If false, `order` is the last one that was certain. */
  readonly isCertain: boolean;
}

/**
 * The order to which a handler's results and its `ackIndex` refer. Removing messages from the front of the list does
 * not change it.
 */
export function orderOf<M>(list: readonly M[], batch: readonly M[]): ListOrder<M> {
  const isUnchanged = list.length === batch.length && batch.every((message, at) => message === list[at]);
  if (batch.length === 1 || isUnchanged) return { order: batch, isCertain: true };

  // The handler may have put other things into the list, such as its results.
  const messages = new Set<unknown>(batch);
  const messagesIn = (elements: readonly unknown[]): M[] =>
    [...new Set(elements)].filter((element) => messages.has(element)) as M[];
  const left = messagesIn(list);
  if (left.length === batch.length) return { order: left, isCertain: true };

  const order = endingWith(batch, messagesIn(orders.get(list) ?? []));
  const takenCount = order.length - left.length;
  return { order, isCertain: !uncertain.has(list) && left.every((message, at) => message === order[takenCount + at]) };
}

/** The elements of `all` that `last` does not have, and then those of `last`. */
function endingWith<T>(all: readonly T[], last: readonly T[]): T[] {
  const isLast = new Set(last);
  return [...all.filter((element) => !isLast.has(element)), ...last];
}
