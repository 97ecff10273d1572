/**
 * Imported before a replica's program. Sets its wall clock LEDGERMQ_TEST_SHIFT_MS ahead, so that a test can skip hours.
 * To move the clock of a running replica, a test writes that number into the file LEDGERMQ_TEST_SHIFT_FILE.
 */
import { readFileSync } from 'node:fs';

const now = Date.now;
const file = process.env['LEDGERMQ_TEST_SHIFT_FILE'];
const read = (): number =>
  Number(file === undefined ? (process.env['LEDGERMQ_TEST_SHIFT_MS'] ?? 0) : readFileSync(file, 'utf8'));
let shiftMs = read();
Date.now = () => now() + shiftMs;
setInterval(() => {
  shiftMs = read();
}, 100).unref();
