/**
 * The version of this release, as in package.json. It is a constant because a bundled application has no such file to
 * read.
 */
export const VERSION = '0.9.0';
