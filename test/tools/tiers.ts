/** The suite `package` sets this, to run all versions of NestJS. */
export const IS_FULL = process.env['LEDGERMQ_FULL'] === '1';
