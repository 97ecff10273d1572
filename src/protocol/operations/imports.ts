import { bool, map, textUpTo, u32, u53, type Value } from '../schema.ts';
import { name, operation } from './operation.ts';

const run = map({
  /** By the clock of the command. It tells the runs of one input apart. */
  startedMs: u53,
  /** Hash of what decides how the run divides its input into batches, such as the topic's queues. */
  layout: u32,
  isFinished: bool,
});
/** A run of `message import` or `archive replay`. */
export type ImportRun = Value<typeof run>;

/** Records the run for an input, and answers with the run that is recorded now. */
export const importRecord = operation(105, {
  needs: { topic: 'Pub' },
  answeredBy: 'leader',
  request: map({
    topic: name,
    /** Hash of the input. */
    digest: textUpTo(32),
    run,
    /** False: a run that is recorded already stays. */
    replaces: bool,
  }),
  response: run,
});
