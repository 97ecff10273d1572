import * as fc from 'fast-check';

/**
 * Property tests use the same cases in every run. With random cases, a rare failure would seem to come from an
 * unrelated change. `FC_SEED=N npm test -- …` draws other cases.
 */
fc.configureGlobal({ seed: Number(process.env['FC_SEED'] ?? 1) });
