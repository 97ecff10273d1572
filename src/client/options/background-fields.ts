/**
 * Fields with functions that the client calls in the background. Reading the field binds them to the context of the
 * program that makes the client, consumer or producer.
 */
import { inFreshScopes } from '../callbacks/async-context.ts';
import { callable, type Field } from './field.ts';

type AnyFunction = (...given: never[]) => unknown;

export function backgroundFunction<T extends AnyFunction>(): Field<T> {
  const checked = callable<T>();
  return { ...checked, read: (value, name) => inFreshScopes(checked.read(value, name)) as T };
}

/** @param methods all that the client calls, including the optional ones */
export function backgroundMethods<T extends object>(checked: Field<T>, ...methods: readonly (keyof T)[]): Field<T> {
  return {
    ...checked,
    read(value, name) {
      const object = checked.read(value, name);
      const present = methods.filter((method) => typeof object[method] === 'function');
      const bound = (method: keyof T): AnyFunction =>
        inFreshScopes((...given) => (object[method] as AnyFunction)(...given));
      return Object.fromEntries(present.map((method) => [method, bound(method)])) as T;
    },
  };
}
