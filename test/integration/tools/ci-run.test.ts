import { beforeEach, describe, expect, test } from 'vitest';
import { SUITE_NAMES } from '../../tools/suites/suites.ts';
import { FakeCheckout, INSTALL, reportOf } from './fake-checkout.ts';

const ONE_FAILED = { status: 1, total: expect.stringMatching(/^\d+ passed, 1 failed$/) };

let checkout: FakeCheckout;
beforeEach(() => {
  checkout = new FakeCheckout();
});

describe('the gate', () => {
  test('installs, begins with npm test, and runs only its own suites', () => {
    for (const folder of ['unit', 'integration/sim', 'integration/cli']) checkout.write(`test/${folder}/one.test.ts`);
    const gate = checkout.run([]);
    expect(gate).toMatchObject({ status: 0, total: expect.stringMatching(/^\d+ passed, 0 failed$/) });
    expect(gate.calls.slice(0, 2)).toEqual([INSTALL, 'test']);
    expect(gate.ran.filter((call) => call.includes('one.test.ts'))).toEqual([
      'test -- test/integration/sim/one.test.ts',
    ]);
  });

  test('counts the everyday tests with those of the other suites', () => {
    const report = reportOf({ one: 'passed', two: 'passed', three: 'failed' });
    expect(checkout.run(['cli', 'everyday'], { report }).total).toBe('4 passed, 2 failed');
  });

  test('fails if npm test fails, and still runs the other suites', () => {
    const gate = checkout.run([], { failAt: '[test]' });
    expect(gate).toMatchObject(ONE_FAILED);
    expect(gate.stdout).toContain('== failed: npm test');
    expect(gate.ran).toContain('run -s check --');
  });

  test.each([INSTALL, 'chromium', '--replay', 'canary'])('fails if %s fails', (failAt) => {
    expect(checkout.run([], { failAt })).toMatchObject(ONE_FAILED);
  });
});

describe('tests count', () => {
  test.each([
    ['one by one', reportOf({ one: 'passed', two: 'passed' }), '2 passed, 0 failed'],
    [
      'as failed if they are skipped',
      reportOf({ one: 'passed', two: 'skipped', three: 'failed' }),
      '1 passed, 2 failed',
    ],
    ['as failed if there is none', reportOf({}), '0 passed, 1 failed'],
    ['as failed without a report', '', '0 passed, 1 failed'],
  ])('%s', (_, report, total) => {
    expect(checkout.run(['cli'], { report }).total).toBe(total);
  });

  // The suite has two blocks.
  test.each([
    ['leaves out tests without a seed', { 'seed 1': 'passed', other: 'skipped' }, '2 passed, 0 failed'],
    ['fails if a seed is skipped', { 'seed 1': 'passed', 'seed 2': 'skipped' }, '2 passed, 2 failed'],
    ['fails if no test has a seed', { other: 'skipped' }, '0 passed, 2 failed'],
  ])('a block of further seeds %s', (_, tests, total) => {
    expect(checkout.run(['disk-seeds'], { report: reportOf(tests) }).total).toBe(total);
  });
});

describe('the release check', () => {
  test('has every suite', () => {
    expect(checkout.run(['--release', '--list']).stdout.trim().split('\n')).toEqual(SUITE_NAMES);
  });

  test('continues at the block of seeds that has failed, and begins anew with other files', () => {
    const args = ['--release', 'static', 'simulator-seeds'];
    const first = checkout.run(args, { failAt: '--start 261' });
    expect(first).toMatchObject(ONE_FAILED);
    const total = `${first.ran.length} passed, 0 failed`;
    expect(checkout.run(args)).toMatchObject({ status: 0, total, ran: ['run -s sim -- --start 261 --seeds 200'] });
    expect(checkout.run(args)).toMatchObject({ total, ran: [] });

    checkout.commit();
    expect(checkout.run(args).ran).toHaveLength(first.ran.length);
    checkout.write('uncommitted');
    expect(checkout.run(args).ran).toHaveLength(first.ran.length);
  });

  test('fails when it is interrupted, and continues at that check after its installations', () => {
    const args = ['--release', 'processes', 'cli'];
    checkout.write('test/integration/cli/one.test.ts');
    checkout.commit();
    expect(checkout.run(args, { stopAt: 'demo' })).toMatchObject(ONE_FAILED);
    expect(checkout.run(args).ran).toEqual([
      'chromium',
      'run -s demo -- --json',
      'test -- test/integration/cli/one.test.ts',
    ]);
  });
});

describe('npm run affected', () => {
  const listed = (commit: string): string => checkout.run(['--affected', commit, '--list']).stdout;

  test('sees committed, uncommitted and untracked changes', () => {
    checkout.write('compose.yaml');
    checkout.commit();
    checkout.write('src/archive/größe.ts');
    checkout.commit();
    expect([listed('HEAD'), listed('HEAD~')]).toEqual(['', 'backup\n']);

    checkout.write('compose.yaml', 'changed');
    checkout.write('k8s/new file.yaml');
    expect(listed('HEAD~')).toBe('cli\nbackup\nkubernetes\n');
  });

  test('leaves out what only the other branch has changed', () => {
    checkout.write('compose.yaml');
    checkout.commit();
    checkout.git('branch', 'ahead');
    checkout.git('reset', '--hard', 'HEAD~');
    expect(listed('ahead')).toBe('');
  });

  test('sees both names of a renamed file', () => {
    checkout.write('src/archive/one.ts');
    checkout.commit();
    checkout.git('mv', 'src/archive', 'k8s');
    expect(listed('HEAD')).toBe('backup\nkubernetes\n');
  });

  test('runs the needed suites, unless it only lists them', () => {
    expect(checkout.run(['--affected', 'HEAD'])).toMatchObject({ status: 0, total: '0 passed, 0 failed', ran: [] });
    checkout.write('test/integration/cli/one.test.ts');
    expect(checkout.run(['--affected', 'HEAD', '--list']).ran).toEqual([]);
    expect(checkout.run(['--affected', 'HEAD']).ran).toEqual(['test -- test/integration/cli/one.test.ts']);
  });
});

test.each([
  ['static nonsense', 'there is no suite "nonsense"'],
  ['--nonsense', 'Unknown option'],
  ['--affected', 'name one commit'],
  ['--affected HEAD HEAD', 'name one commit'],
  ['--affected nonsense', 'git knows no commit "nonsense"'],
])('.ci/run %s is refused', (args, reason) => {
  expect(checkout.run(args.split(' '))).toMatchObject({ status: 2, stderr: expect.stringContaining(reason), ran: [] });
});
