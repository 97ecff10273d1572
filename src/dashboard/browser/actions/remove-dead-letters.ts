import { h, type JSX } from 'preact';
import type { DeadLetterChoice } from '../../api/actions.ts';
import { Name } from '../elements.ts';
import { BulkDialog, type BulkProps } from './bulk.ts';
import { isTicked, type LetterSelection, selectionFacts } from './dead-letter-selection.ts';
import type { ListDialogProps } from './list-dialog.ts';

export function RemoveDeadLettersDialog({
  selection,
  ...props
}: ListDialogProps & { readonly selection: LetterSelection }): JSX.Element {
  const { group } = props;
  const search: BulkProps<DeadLetterChoice>['search'] = (run, from, done) => {
    if (isTicked(selection)) {
      const rows = selection.map(({ brokerName, offset, replays }) => ({ brokerName, offset, replays }));
      done({ rows, next: null });
    } else {
      run('previewRemoveDead', { group, filter: selection, ...from }, (step) => done({ ...step, rows: step.letters }));
    }
  };
  return h(
    BulkDialog<DeadLetterChoice>,
    {
      ...props,
      verb: 'Remove',
      noun: 'dead letter',
      title: 'Remove dead letters',
      search,
      act: (run, letters, done) =>
        run('removeDead', { group, letters }, (result) => done({ ...result, count: result.removed })),
    },
    h(
      'p',
      null,
      'These dead letters of ',
      h(Name, { text: group }),
      ' are deleted.',
      !isTicked(selection) && ' Those that come after the count stay.',
      ' There is no way back.',
    ),
    selectionFacts(selection),
  );
}
