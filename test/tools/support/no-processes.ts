import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { afterAll, expect } from 'vitest';

// Loaded before each file of the project `unit` in vitest.config.ts.
let started = 0;
const count = (): void => void started++;
subscribe('child_process', count);

afterAll(() => {
  unsubscribe('child_process', count);
  expect(started, 'a file that starts processes belongs in test/integration').toBe(0);
});
