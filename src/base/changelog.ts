/** Leads from the error that a program of the last release meets to the step of the changelog that mends it. */

/** Headings under "What you must change" in CHANGELOG.md. */
const SECTIONS = {
  brokers: 'Before you upgrade the brokers',
  handlers: 'Handlers and consumers',
  senders: 'Senders and other calls',
  databases: 'Databases and transactions',
  topics: 'Topics and broker groups',
} as const;

type Section = keyof typeof SECTIONS;

/** For the end of an error's text, which must itself say what to change. The package contains the file. */
export const seeChangelog = (section: Section): string =>
  `If you come from 0.7.0, see "${SECTIONS[section]}" in ledgermq's CHANGELOG.md`;
