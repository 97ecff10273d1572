import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ACTIONS, actionsIn, needsOf } from '../../../../src/protocol/access/actions.ts';
import { PermissionRules } from '../../../../src/protocol/access/permission-rules.ts';
import {
  actionsOf,
  type Permission,
  resourceOf,
  showPermission,
  sourceOf,
} from '../../../../src/protocol/access/permissions.ts';
import { DISCARDED_HALF_MESSAGES_TOPIC, SCHEDULE_TOPIC, WHEEL_TOPIC } from '../../../../src/protocol/names.ts';
import { OPERATIONS, type OperationName } from '../../../../src/protocol/operations.ts';
import { REQUESTS } from '../../../tools/support/protocol/samples.ts';

function entry(effect: 'Allow' | 'Deny', actions: string, resource: string, ...sources: string[]): Permission {
  return { effect, actions: actionsOf(actions), resource: resourceOf(resource), sources: sources.map(sourceOf) };
}

describe('decisions about permissions', () => {
  const billing = new PermissionRules([
    entry('Allow', 'Sub', 'Topic:orders*', '10.0.0.0/8'),
    entry('Deny', 'Sub', 'Topic:orders-vip'),
    entry('Allow', 'Sub', 'Group:billing'),
  ]);
  it.each([
    ['orders-eu', 'Sub', '10.1.2.3', true],
    ['orders-eu', 'Sub', '::ffff:10.1.2.3', true],
    ['orders-vip', 'Sub', '10.1.2.3', false],
    ['orders-eu', 'Sub', '192.168.1.1', false],
    ['orders-eu', 'Pub', '10.1.2.3', false],
    ['payments', 'Sub', '10.1.2.3', false],
  ] as const)('%s %s from %s: %s', (topic, action, host, allowed) => {
    expect(billing.verdict('Topic', topic, action, host).allowed).toBe(allowed);
  });

  it('lets the most specific entry decide, in any order of the entries', async () => {
    const entries = [
      entry('Deny', 'All', '*'),
      entry('Allow', 'All', 'Topic:*'),
      entry('Deny', 'All', 'Topic:a*'),
      entry('Allow', 'All', 'Topic:ab*'),
      entry('Deny', 'All', 'Topic:abc'),
    ];
    const allowed = (rules: PermissionRules, topic: string) =>
      rules.verdict('Topic', topic, 'Pub', '127.0.0.1').allowed;
    await fc.assert(
      fc.property(fc.shuffledSubarray(entries, { minLength: entries.length }), (shuffled) => {
        const rules = new PermissionRules(shuffled);
        expect(['x', 'ax', 'abx', 'abc'].map((topic) => allowed(rules, topic))).toEqual([true, false, true, false]);
        expect(rules.verdict('Group', 'x', 'Sub', '127.0.0.1').by).toEqual(entries[0]);
      }),
      { numRuns: 30 },
    );
  });

  it('lets Deny win on equal resources', () => {
    for (const effects of [
      ['Allow', 'Deny'],
      ['Deny', 'Allow'],
    ] as const) {
      const rules = new PermissionRules(effects.map((effect) => entry(effect, 'Pub', 'Topic:a*')));
      expect(rules.verdict('Topic', 'ab', 'Pub', '127.0.0.1').allowed).toBe(false);
    }
  });

  it.each([
    [DISCARDED_HALF_MESSAGES_TOPIC, []],
    [SCHEDULE_TOPIC, ['Get', 'List']],
    [WHEEL_TOPIC, ['Get', 'List']],
  ])('asks for the full name of %s, which has messages of all topics, except for %j', (topic, byWildcard) => {
    const allowed = (...resources: string[]) =>
      actionsIn(
        new PermissionRules(resources.map((resource) => entry('Allow', 'All', resource))).allowed(
          'Topic',
          topic,
          '::1',
        ),
      );
    expect(allowed('*', 'Topic:*', `Topic:${topic.slice(0, 5)}*`, `Topic:${topic}*`)).toEqual(byWildcard);
    expect(allowed(`Topic:${topic}`)).toEqual(ACTIONS);
  });

  it('lists the allowed actions on a resource', () => {
    const rules = new PermissionRules([entry('Allow', 'All', 'Topic:*'), entry('Deny', 'Delete,Update', 'Topic:a')]);
    expect(actionsIn(rules.allowed('Topic', 'a', '127.0.0.1'))).toEqual(['Pub', 'Sub', 'Create', 'Get', 'List']);
    expect(actionsIn(rules.allowed('Topic', 'b', '127.0.0.1'))).toEqual(ACTIONS);
  });
});

describe('permissions as people type them', () => {
  it('accepts other letter cases and separators', () => {
    expect(resourceOf(' topic:orders* ')).toBe('Topic:orders*');
    expect(resourceOf('CLUSTER:*')).toBe('Cluster:*');
    expect(actionsOf('sub, PUB')).toEqual(['Pub', 'Sub']);
    expect(sourceOf(' 10.0.0.0/08')).toBe('10.0.0.0/8');
    expect(showPermission(entry('Allow', 'pub', 'topic:a', '::1'))).toBe('Allow Pub Topic:a from ::1');
  });
  it.each([
    [() => resourceOf('orders'), /Topic:NAME/],
    [() => resourceOf('Topic:'), /Topic:NAME/],
    [() => resourceOf('Topic:a*b'), /Topic:NAME/],
    [() => resourceOf('Cluster:a'), /Cluster:\*/],
    [() => actionsOf('Publish'), /"Publish" is not an action/],
    [() => actionsOf(''), /an action is missing/],
    [() => sourceOf('10.0.0.0/33'), /10\.0\.0\.0\/8/],
    [() => sourceOf('example.com'), /not an IP address/],
  ])('refuses %s', (read, text) => expect(read).toThrow(text));
});

describe('needs of operations', () => {
  const needs = (name: OperationName, body: unknown) =>
    needsOf(OPERATIONS[name].needs, body).map(({ kind, name: of, actions }) => [kind, of, ...actionsIn(actions)]);

  it('finds the resource that the request names', () => {
    expect(needs('pull', { topic: 'a', group: 'g' })).toEqual([
      ['Topic', 'a', 'Sub'],
      ['Group', 'g', 'Sub'],
    ]);
    expect(needs('pull', { topic: '%RETRY%g', group: '' })).toEqual([['Group', 'g', 'Sub']]);
    expect(needs('delayCancel', { topic: '%DLQ%g' })).toEqual([['Group', 'g', 'Sub']]);
    expect(needs('groupJoin', { group: 'g', topics: ['a', 'b'] })).toHaveLength(3);
    expect(needs('raftAdd', {})).toEqual([['Cluster', '*', 'Update']]);
    expect(needs('route', { topics: ['a'] })).toEqual([]);
  });

  it('names only fields that the requests have', () => {
    for (const name of Object.keys(OPERATIONS) as OperationName[]) {
      const found = needs(name, REQUESTS[OPERATIONS[name].number]);
      expect(found.flat(), name).not.toContain(undefined);
    }
  });
});
