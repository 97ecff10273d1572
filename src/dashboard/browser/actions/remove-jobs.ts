import { h, type JSX } from 'preact';
import type { Actions, DeadLetterChoice, DeadLetterFilter } from '../../api/actions.ts';
import { shellWord } from '../../texts/format.ts';
import { JOB_STATE_TEXTS } from '../../texts/job-texts.ts';
import { Name } from '../elements.ts';
import { ActionButton } from '../view.ts';
import { type DialogProps, facts, type JobList, narrowingFacts, narrowingFlags } from './jobs.ts';
import { RemovalDialog, type RemovalProps } from './removal.ts';

type Selection = Pick<Actions['removeJobs']['request'], 'state' | 'narrowing'>;

const LATECOMERS = ' That includes matching ones that have come since they were counted.';

/** Removes all jobs of a list, as far as it is narrowed. */
export function RemoveAllButton(props: JobList & Selection): JSX.Element {
  const { group, answer, state, narrowing } = props;
  const flags = narrowingFlags(narrowing);
  return h(ActionButton, {
    label: flags === '' ? 'Remove all…' : 'Remove all that match…',
    action: 'removeJobs',
    isDanger: true,
    answer,
    command: `ledgermq group remove-jobs ${shellWord(group)} --topic ${shellWord(answer.topic)} --state ${state}${flags}`,
    dialog: (onClose) => h(RemoveJobsDialog, { ...props, onClose }),
  });
}

function RemoveJobsDialog({ state, narrowing, answer: { topic }, ...props }: DialogProps & Selection): JSX.Element {
  const { group } = props;
  const step: RemovalProps['step'] = (run, isPreview, from, done) =>
    run(isPreview ? 'previewRemove' : 'removeJobs', { group, topic, state, narrowing, ...from }, done);
  const effect =
    state === 'delayed'
      ? 'The jobs are cancelled for all groups that read the topic.'
      : [h(Name, { text: group }), ' will never get these jobs.'];
  return h(
    RemovalDialog,
    { ...props, noun: 'job', step },
    h('p', null, effect, LATECOMERS, ' There is no way back.'),
    facts(['Topic', topic], ['State', JOB_STATE_TEXTS[state]], ...narrowingFacts(narrowing)),
  );
}

interface DeadProps extends Omit<DialogProps, 'answer'> {
  /** Without any, those that match `filter`. */
  readonly letters: readonly DeadLetterChoice[];
  readonly filter: DeadLetterFilter;
}

export function RemoveDeadLettersDialog({ letters, filter, ...props }: DeadProps): JSX.Element {
  const { group } = props;
  const isChosen = letters.length > 0;
  const choice = isChosen
    ? { letters: letters.map(({ brokerName, offset, replays }) => ({ brokerName, offset, replays })) }
    : { filter };
  const step: RemovalProps['step'] = (run, isPreview, from, done) =>
    run(isPreview ? 'previewRemoveDead' : 'removeDead', { group, ...choice, ...from }, done);
  return h(
    RemovalDialog,
    { ...props, noun: 'dead letter', step },
    h(
      'p',
      null,
      'These dead letters of ',
      h(Name, { text: group }),
      ' are deleted.',
      !isChosen && LATECOMERS,
      ' There is no way back.',
    ),
    !isChosen && facts(['Topic', filter.topic], ['Filter', filter.text]),
  );
}
