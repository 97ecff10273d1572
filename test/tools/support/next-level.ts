import { LOWEST_SERVED_LEVEL } from '../../../src/broker/settings/state/feature-level.ts';

/**
 * The feature level after that of the last release. It exists only once a new format needs it, so the tests of a raise
 * give their replicas this as `newestFeatureLevel`.
 */
export const NEXT_LEVEL = LOWEST_SERVED_LEVEL + 1;
