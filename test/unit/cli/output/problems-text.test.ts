import { expect, test } from 'vitest';
import { problemsText } from '../../../../src/cli/output/problems-text.ts';
import type { GroupToWatch } from '../../../../src/dashboard/api/overview.ts';

const ROW = { lag: 5, oldestMs: 400_000, trend: null, members: 1, deadLetters: 0 };

test('the cause of a group that is also a problem is printed once, with its command', () => {
  const toWatch: GroupToWatch[] = [
    { ...ROW, group: 'mails', cause: 'It is paused.', remedy: { act: 'resume', topic: 'mails' } },
    { ...ROW, group: 'audit', cause: 'It is slow.' },
  ];
  const problems = [
    { title: 'Paused for long', object: 'mails', remedy: 'It is paused.' },
    { title: 'New dead letters', object: 'audit', remedy: 'Look at \u001b[2Jthem.' },
  ];

  const text = problemsText(problems, { unlisted: 2, toWatch, watched: 3 });

  expect(text.split('\n')).toEqual([
    'Paused for long: mails. It is paused. `ledgermq group resume mails` ends the pause.',
    expect.stringMatching(/^New dead letters: audit\. Look at [ -~]+them\.$/),
    'and 2 more problems of these kinds',
    '',
    expect.stringMatching(/^CONSUMER GROUP/),
    expect.stringMatching(/^mails +5 +400 +see above$/),
    expect.stringMatching(/^audit +5 +400 +It is slow\.$/),
    'and 1 more',
    '',
  ]);
});
