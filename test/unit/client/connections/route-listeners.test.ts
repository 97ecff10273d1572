import { expect, test } from 'vitest';
import { RouteListeners } from '../../../../src/client/connections/route-listeners.ts';

test('a change reaches only the listeners that it concerns, each once, and those of topics first', () => {
  const listeners = new RouteListeners();
  const calls: string[] = [];
  const named = (name: string) => (): void => void calls.push(name);
  const notified = (topics: string[], haveBrokersChanged: boolean): string[] => {
    listeners.notify(topics, haveBrokersChanged);
    return calls.splice(0);
  };

  const all = named('all');
  listeners.addForBrokers(named('brokers'));
  listeners.addForBrokers(all);
  for (const topic of ['a', 'b']) listeners.addForTopic(topic, all);
  listeners.addForTopic('c', named('c'));

  expect(notified(['c', 'other'], false)).toEqual(['c']);
  expect(notified([], true)).toEqual(['brokers', 'all']);
  expect(notified(['a', 'b'], true)).toEqual(['all', 'brokers']);
});

test('a listener that is removed twice does not remove a later one', () => {
  const listeners = new RouteListeners();
  const calls: string[] = [];
  const forget = listeners.addForTopic('a', () => void calls.push('first'));

  forget();
  listeners.addForTopic('a', () => void calls.push('second'));
  forget();

  listeners.notify(['a'], false);
  expect(calls).toEqual(['second']);
});
