import { Outcomes } from '../../../src/broker/jobs/ends/outcomes.ts';
import { Sleepers } from '../../../src/broker/jobs/flows/sleepers.ts';
import { NoteTable } from '../../../src/broker/jobs/notes/state/notes.ts';
import { PopTable } from '../../../src/broker/jobs/pop/state/pop-table.ts';
import type { PlainCommand } from '../../../src/broker/state/commands.ts';
import { ClientCore } from '../../../src/client/client-core.ts';
import { Op, type RequestBody, type ResponseBody } from '../../../src/protocol/operations.ts';
import { type Canary, patch, together } from './canary.ts';

const IN_FLOWS = { caughtBy: ['flows'], workloads: ['flows'], groupSizes: [1] } as const;

/** The acknowledgement within a result is refused as before, but the table of notes does not hear of that. */
function indexExpiredResults(): () => void {
  let refused: readonly number[] | null = null;
  const hiding = patch(
    PopTable.prototype,
    'handle',
    (original) =>
      function (this: PopTable, ...args: never[]) {
        const result = original.apply(this, args);
        if (refused === null) return result;
        refused = result.results;
        return { ...result, results: [] };
      },
  );
  const reporting = patch(
    NoteTable.prototype,
    'handle',
    (original) =>
      function (this: NoteTable, command: PlainCommand, ...args: never[]) {
        if (command.type !== 'popNotes' || command.kind !== 'result') return original.call(this, command, ...args);
        refused = [];
        const result = { ...original.call(this, command, ...args), results: refused };
        refused = null;
        return result;
      },
  );
  return together(hiding, reporting);
}

export const FLOW_CANARIES: readonly Canary[] = [
  {
    name: 'a skipped job counts as finished',
    breaks: 'a job is finished only if its handler has returned',
    ...IN_FLOWS,
    plant: () =>
      patch(
        Outcomes.prototype,
        'of',
        (original) =>
          async function (this: Outcomes, ...args: never[]) {
            const answer: ResponseBody<'jobOutcomes'> = await original.apply(this, args);
            return {
              ...answer,
              ends: answer.ends.map((end) => (end.state === 'skipped' ? { state: 'finished' } : end)),
            };
          },
      ),
  },
  {
    name: 'a result with an expired receipt is stored',
    breaks: 'an attempt that has lost its reservation stores no result',
    ...IN_FLOWS,
    plant: indexExpiredResults,
  },
  {
    name: 'a broker group that is down does not have the job',
    breaks: 'an outcome is unknown only if its job is gone',
    ...IN_FLOWS,
    groupSizes: [1, 1],
    faults: ['kill'],
    plant: () =>
      patch(
        ClientCore.prototype,
        'askLeader',
        (original) =>
          function (
            this: ClientCore,
            brokerName: string,
            op: number,
            request: RequestBody<'jobOutcomes'>,
            ...args: never[]
          ) {
            if (op !== Op.jobOutcomes || this.router.leader(brokerName)?.ready === true)
              return original.call(this, brokerName, op, request, ...args);
            return Promise.resolve({
              body: { ends: request.ids.map(() => ({ state: 'absent' })), isUnfinished: false },
            });
          },
      ),
  },
  {
    name: 'a new leader forgets the sleeping jobs',
    breaks: 'a job starts when its parts have ended',
    ...IN_FLOWS,
    caughtBy: ['not live'],
    groupSizes: [3],
    faults: ['transfer'],
    plant: () => patch(Sleepers.prototype, 'rebuild', () => function* () {}),
  },
];
