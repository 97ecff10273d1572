import type { ModulesContainer } from '@nestjs/core';
import { nameOf } from '../client/typed/typed-topic.ts';
import { LedgerError } from '../protocol/errors.ts';
import { type Declaration, declarationsOf, methodName } from './decorators.ts';

/** A decorator on a method of one instance. */
export interface DecoratedMethod extends Declaration {
  /** Like `Billing.bill()`. */
  readonly name: string;
  readonly call: (...given: unknown[]) => unknown;
}

/**
 * Finds the decorated methods of all providers and controllers.
 * @throws LedgerError BAD_REQUEST if they cannot all be consumers
 */
export function decoratedMethods(modules: ModulesContainer): DecoratedMethod[] {
  const wrappers = [...modules.values()].flatMap(({ providers, controllers }) => [
    ...providers.values(),
    ...controllers.values(),
  ]);
  const methods: DecoratedMethod[] = [];
  // With useExisting or useValue, several tokens have one instance.
  const seen = new Set<object>();
  for (const wrapper of wrappers) {
    const instance: unknown = wrapper.instance ?? wrapper.metatype?.prototype;
    if (typeof instance !== 'object' || instance === null || seen.has(instance)) continue;
    seen.add(instance);
    for (const [key, declarations] of declarationsOf(instance)) {
      const name = methodName(instance, key);
      if (wrapper.isTransient || !wrapper.isDependencyTreeStatic())
        throw new LedgerError(
          'BAD_REQUEST',
          `${name} needs a singleton, but its class is transient, request-scoped or injects a request-scoped provider`,
        );
      const call = (...given: unknown[]): unknown => Reflect.apply(Reflect.get(instance, key), instance, given);
      for (const declaration of declarations) methods.push({ ...declaration, name, call });
    }
  }
  const joined = methods.map((method) => withSharedWorker(method, methods));
  refuseRivals(joined);
  return joined;
}

/**
 * A schedule that is alone in its group keeps a consumer that skips other tags. A queue's worker would wait for their
 * handlers.
 */
function withSharedWorker(method: DecoratedMethod, all: readonly DecoratedMethod[]): DecoratedMethod {
  const shares = (other: DecoratedMethod): boolean =>
    other !== method && (other.job ?? other.schedule) !== undefined && queueOf(other) === queueOf(method);
  return method.schedule !== undefined && all.some(shares) ? { ...method, job: method.schedule.asJob } : method;
}

/** Equal for the methods that share a worker. */
export const queueOf = ({ consumer }: DecoratedMethod): string =>
  `${consumer.topic && nameOf(consumer.topic)} ${consumer.group}`;

/** @throws LedgerError BAD_REQUEST if two methods want the same */
function refuseRivals(methods: readonly DecoratedMethod[]): void {
  const tagged = new Set<string>();
  const withOnJob = new Set(
    methods.filter(({ job, schedule }) => job !== undefined && schedule === undefined).map(queueOf),
  );
  const owners = new Map<string, DecoratedMethod>();
  const claim = (method: DecoratedMethod, what: string, remedy: string): void => {
    const owner = owners.get(what) ?? method;
    if (owner !== method)
      throw new LedgerError(
        'BAD_REQUEST',
        `${owner.name} and ${method.name} both ${what}: ${remedy}, and list a class in only one module`,
      );
    owners.set(what, method);
  };
  for (const method of methods) {
    const { group, topic, topics = [], subscriptions = [] } = method.consumer;
    const all = [...(topic === undefined ? [] : [topic]), ...topics, ...subscriptions.map((each) => each.topic)].map(
      nameOf,
    );
    const tag = method.job?.tag;
    // The methods for the tags of a queue are one consumer. A schedule also joins a method that takes all other jobs.
    const joins = method.schedule !== undefined && withOnJob.has(queueOf(method));
    const isFirst = !joins && (tag === undefined || !tagged.has(queueOf(method)));
    if (tag !== undefined) {
      if (!joins) tagged.add(queueOf(method));
      claim(method, `handle tag ${tag} of topic ${all[0]} in group ${group}`, 'give each its own tag');
    }
    for (const name of isFirst ? all : [])
      claim(
        method,
        `consume topic ${name} in group ${group}, so each would miss messages`,
        `give each its own ${method.job === undefined ? 'group' : 'tag'}`,
      );
    if (method.schedule !== undefined)
      claim(method, `set schedule ${method.schedule.name} of topic ${all[0]}`, 'give each its own name');
  }
}
