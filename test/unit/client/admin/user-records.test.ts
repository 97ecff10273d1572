import { describe, expect, test } from 'vitest';
import { denialWarning } from '../../../../src/client/admin/user-records.ts';
import { entry } from '../../broker/access/secured.ts';

describe('the warning of dead letters beside a denied topic', () => {
  const DENIAL = entry('Deny All Topic:payroll*');
  const fromOffice = (text: string) => ({ ...entry(text), sources: ['10.0.0.0/8'] });

  test.each([
    ['all groups', [entry('Sub *')], 'Allow Sub *'],
    [
      'all groups but those of the topic',
      [entry('Sub Group:*'), entry('Deny All Group:payroll*')],
      'Allow Sub Group:*',
    ],
    ['all groups, beside a less specific denial', [entry('Deny All *'), entry('Sub Group:*')], 'Allow Sub Group:*'],
    ['all groups from some addresses', [fromOffice('Sub Group:*')], 'Allow Sub Group:*'],
    ['all groups, denied only from some addresses', [entry('Sub *'), fromOffice('Deny Sub Group:*')], 'Allow Sub *'],
    ["a prefix of the topic's own group", [entry('Sub Group:pay*')], 'Allow Sub Group:pay*'],
  ])('names a grant of %s', (_grant, entries, named) => {
    expect(denialWarning([...entries, DENIAL])).toContain(`"${named}" shows`);
  });

  test.each([
    ["the user's own groups", [entry('Sub Topic:*'), entry('Sub Group:sales*'), DENIAL]],
    ['a denial of all groups', [entry('Sub *'), entry('Deny Sub Group:*'), DENIAL]],
    ['monitoring', [entry('Get,List *'), DENIAL]],
    ['a topic that may be read', [entry('All *'), entry('Deny Pub Topic:payroll*')]],
  ])('is not given for %s', (_case, entries) => {
    expect(denialWarning(entries)).toBeNull();
  });
});
