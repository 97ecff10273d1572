import { homedir } from 'node:os';
import { join } from 'node:path';
import { installed } from '../install.ts';
import { describeClient } from '../scenarios.ts';

const beside = ['go.mod', 'go.sum'].map((name) => join(import.meta.dirname, name));
describeClient({
  driver: [join(installed('go'), 'driver')],
  // Go keeps what it has compiled in the home directory.
  example: { fence: 'go', file: 'example.go', beside, run: ['env', `HOME=${homedir()}`, 'go', 'run'] },
  isEncrypted: true,
  without: ['checks after restart'],
});
