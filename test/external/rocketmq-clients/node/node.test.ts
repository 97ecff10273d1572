import { join } from 'node:path';
import { describeClient } from '../scenarios.ts';

describeClient({
  driver: [process.execPath, join(import.meta.dirname, 'driver.ts')],
  example: {
    fence: 'ts',
    file: 'example.mjs',
    beside: [join(import.meta.dirname, '../../../../node_modules')],
    run: [process.execPath],
  },
  without: ['addresses'],
});
