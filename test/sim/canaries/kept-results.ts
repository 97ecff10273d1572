import { KeptResultTable } from '../../../src/broker/jobs/kept-results/state.ts';
import { type Round, UnpreservedReader } from '../../../src/broker/jobs/kept-results/unpreserved-reader.ts';
import { smallQuota, tenWeeks } from '../kept-results.ts';
import { type Canary, patch } from './canary.ts';

/** A round that a dead leader has proposed counts as sent, so the next leader only moves the cursor. */
function trustProposedRounds(): () => void {
  const proposed = new Set<string>();
  return patch(
    UnpreservedReader.prototype,
    'rounds',
    (original) =>
      async function* (this: UnpreservedReader, ...args: never[]) {
        for await (const round of original.apply(this, args) as AsyncIterable<Round>) {
          const name = `${round.topic} ${round.results[0]?.key}`;
          const results = proposed.has(name) ? [] : round.results;
          proposed.add(name);
          yield { ...round, results };
        }
      },
  );
}

export const KEPT_RESULT_CANARIES: readonly Canary[] = [
  {
    name: 'a refused result is packed',
    breaks: 'a job keeps its one result',
    caughtBy: ['kept results'],
    scenario: tenWeeks,
    plant: () =>
      patch(
        KeptResultTable.prototype,
        'add',
        (original) =>
          function (this: KeptResultTable, accepted: never, _hasRefused: never, entry: never) {
            original.call(this, accepted, false, entry);
          },
      ),
  },
  {
    name: 'the cursor of packed results moves without its batch',
    breaks: 'a result stays for its retention',
    caughtBy: ['kept results'],
    scenario: tenWeeks,
    plant: trustProposedRounds,
  },
  {
    name: 'packed results beyond the quota go silently',
    breaks: 'a result that goes early is reported',
    caughtBy: ['kept results'],
    scenario: smallQuota,
    plant: () => patch(KeptResultTable.prototype, 'recordLoss', () => () => {}),
  },
];
