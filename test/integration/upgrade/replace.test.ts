import { expect, test } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { EIGHTH_RELEASE, TODAYS_PROGRAM, unpackBuild } from './builds.ts';
import { UpgradeGroup } from './upgrade-group.ts';

test('below level 14, replace is refused, and a delayed job has only its window', { timeout: 300_000 }, async () => {
  await using group = await UpgradeGroup.make();
  await group.start(unpackBuild(EIGHTH_RELEASE, group.dir).program);
  await group.untilLevel(EIGHTH_RELEASE.level);
  await using client = new LedgerClient({ endpoints: group.endpoints, logger: false });
  const mails = client.jobs('mails');
  await mails.create();

  const expectAsBefore = async (dedupKey: string): Promise<void> => {
    const reminder = { dedupKey, delayMs: 3_600_000 };
    const added = await mails.add('old', reminder);
    await expect(mails.add('new', { ...reminder, replace: true })).rejects.toThrow(/^FEATURE_LEVEL: replace needs/);
    expect(await mails.remove(added)).toBe(true);
    expect(await mails.add('new', reminder)).toMatchObject({ duplicateOf: added.msgId });
  };
  await expectAsBefore('with a leader of 0.7.0');

  await group.replace(3, TODAYS_PROGRAM);
  await group.lead(3);
  await expectAsBefore('with followers of 0.7.0');
});
