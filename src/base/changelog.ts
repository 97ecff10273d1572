/**
 * Leads from the error that a program of the last release meets to the step of the changelog that mends it. An older
 * Node loads this file for its refusal, so it imports nothing.
 */

/** "What you must change" in CHANGELOG.md, and the headings under it. */
const SECTIONS = {
  node: 'What you must change',
  brokers: 'Before you upgrade the brokers',
  handlers: 'Handlers and consumers',
  senders: 'Senders and other calls',
  databases: 'Databases and transactions',
  permissions: 'Permissions',
  http: 'HTTP',
  commands: 'Commands and scripts',
  topics: 'Topics and broker groups',
} as const;

export type ChangelogSection = keyof typeof SECTIONS;

/** For the end of an error's text, which must itself say what to change. The package contains the file. */
export const seeChangelog = (section: ChangelogSection): string =>
  `If you come from 0.7.0, see "${SECTIONS[section]}" in ledgermq's CHANGELOG.md`;

/** For a text that quotes another error, which may end with the same step. */
export function withChangelog(text: string, section: ChangelogSection): string {
  const step = seeChangelog(section);
  return text.endsWith(step) ? text : `${text}. ${step}`;
}
