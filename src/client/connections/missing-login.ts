/* Each start of the command line loads this file, so it imports nothing. */

export const missingLoginText = (endpoint: string): string =>
  `${endpoint} requires a login: set the option credentials, or the variables LEDGERMQ_USER and LEDGERMQ_PASSWORD_FILE`;

/** Replaces the remedy of a missingLoginText() within the text of an error, for a caller that has other options. */
export const withLoginRemedy = (text: string, remedy: string): string =>
  text.replace(/(?<=requires a login: )set the option .*_FILE/, remedy);
