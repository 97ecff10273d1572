/** The actions on all jobs of a list, as far as it is narrowed. */

import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { counted } from '../../../base/counted.ts';
import type { ListedPlace } from '../../../protocol/operations/job-lists.ts';
import type { Actions, JobNarrowing, JobPlace } from '../../api/actions.ts';
import { shellWord } from '../../texts/format.ts';
import { JOB_STATE_TEXTS, kindText } from '../../texts/job-texts.ts';
import { Dialog, Failed, useAction } from '../dialog.ts';
import { Name } from '../elements.ts';
import { ActionButton } from '../view.ts';
import { BulkDialog } from './bulk.ts';
import { EndAllDialog } from './end-jobs.ts';
import { cancelFlagOf, type JobList, mainButton, RETRY_TEXT } from './jobs.ts';
import { check, type Fact, facts, finish, type ListDialogProps } from './list-dialog.ts';

type Selection = Pick<Actions['previewRemove']['request'], 'state' | 'narrowing'>;
type DialogProps = JobList & ListDialogProps;

/** The commands refuse `--worker` and `--error-kind`. Without them, they would act on more jobs than the list has. */
const NARROWINGS: Readonly<Record<keyof JobNarrowing, readonly [title: string, flag: string]>> = {
  errorKind: ['Error', '--error-kind'],
  error: ['Error contains', '--error'],
  worker: ['Worker', '--worker'],
  key: ['Key', '--key'],
  tag: ['Tag', '--tag'],
  orderingKey: ['Ordering key', '--ordering-key'],
};

function namedIn(narrowing: JobNarrowing): { readonly title: string; readonly flag: string; readonly text: string }[] {
  return Object.entries(narrowing).map(([name, text]) => {
    const [title, flag] = NARROWINGS[name as keyof JobNarrowing];
    return { title, flag, text: name === 'errorKind' ? kindText(text) : text };
  });
}

export const factsOf = (narrowing: JobNarrowing): Fact[] => namedIn(narrowing).map(({ title, text }) => [title, text]);

const flagsOf = (narrowing: JobNarrowing): string =>
  namedIn(narrowing)
    .map(({ flag, text }) => ` ${flag} ${shellWord(text)}`)
    .join('');

/** A running job has no error, and to end all jobs of a queue is too much for one click. */
function canEnd(narrowing: JobNarrowing): boolean {
  const names = Object.keys(narrowing);
  return names.length > 0 && names.every((name) => ['key', 'tag', 'orderingKey'].includes(name));
}

/** For the list of jobs in progress. */
export function EndAllButton({
  narrowing,
  answer,
  ...list
}: JobList & Pick<Selection, 'narrowing'>): JSX.Element | null {
  if (!canEnd(narrowing)) return null;
  const { topic } = answer;
  return h(ActionButton, {
    label: 'End all that match…',
    action: 'endJobs',
    isDanger: true,
    answer,
    command: `ledgermq group remove-jobs ${shellWord(list.group)} --topic ${shellWord(topic)}${flagsOf(narrowing)} --force --cancel-delayed`,
    dialog: (onClose) =>
      h(EndAllDialog, { ...list, topic, narrowing, onClose }, facts(['Topic', topic], ...factsOf(narrowing))),
  });
}

export function RemoveAllButton(props: JobList & Selection): JSX.Element {
  const { group, answer, state, narrowing } = props;
  const flags = flagsOf(narrowing);
  return h(ActionButton, {
    label: flags === '' ? 'Remove all…' : 'Remove all that match…',
    action: 'removeJobs',
    isDanger: true,
    answer,
    command: `ledgermq group remove-jobs ${shellWord(group)} --topic ${shellWord(answer.topic)} --state ${state}${flags}${cancelFlagOf(state)}`,
    dialog: (onClose) => h(RemoveDialog, { ...props, onClose }),
  });
}

function RemoveDialog({ state, narrowing, answer: { topic }, ...props }: DialogProps & Selection): JSX.Element {
  const { group } = props;
  const [endsRunning, setEndsRunning] = useState(false);
  const [isStarted, setIsStarted] = useState(false);
  const choice =
    canEnd(narrowing) &&
    check(
      'Also end running jobs, and remove those in all other states',
      endsRunning,
      isStarted ? null : setEndsRunning,
    );
  if (endsRunning)
    return h(EndAllDialog, { ...props, topic, narrowing }, facts(['Topic', topic], ...factsOf(narrowing)), choice);

  const effect =
    state === 'delayed'
      ? 'The jobs are removed for all groups: others that read the topic lose them, too.'
      : [h(Name, { text: group }), ' will never get these jobs.'];
  return h(
    BulkDialog<ListedPlace>,
    {
      ...props,
      verb: 'Remove',
      noun: 'job',
      title: 'Remove jobs',
      search: (run, from, done) =>
        run('previewRemove', { group, topic, state, narrowing, ...from }, ({ jobs, next }) =>
          done({ rows: jobs, next }),
        ),
      act: (run, jobs, done) => {
        setIsStarted(true);
        run('removeJobs', { group, topic, state, jobs }, (result) => done({ ...result, count: result.removed }));
      },
    },
    h('p', null, effect, ' Jobs that come after the count stay. There is no way back.'),
    facts(['Topic', topic], ['State', JOB_STATE_TEXTS[state]], ...factsOf(narrowing)),
    choice,
  );
}

export function RunAllButton(props: JobList & Pick<Selection, 'narrowing'>): JSX.Element {
  const { group, answer, narrowing } = props;
  const flags = flagsOf(narrowing);
  return h(ActionButton, {
    label: flags === '' ? 'Run all now…' : 'Run all that match…',
    action: 'runRetries',
    answer,
    command: `ledgermq group retry ${shellWord(group)} --topic ${shellWord(answer.topic)}${flags}`,
    dialog: (onClose) =>
      answer.isReadable || flags !== ''
        ? h(RunDialog, { ...props, onClose })
        : h(RunUnseenDialog, { ...props, onClose }),
  });
}

function RunDialog({
  narrowing,
  answer: { topic },
  ...props
}: DialogProps & Pick<Selection, 'narrowing'>): JSX.Element {
  const { group } = props;
  return h(
    BulkDialog<JobPlace>,
    {
      ...props,
      verb: 'Run',
      noun: 'job',
      title: 'Run retries now',
      search: (run, from, done) =>
        run('previewRun', { group, topic, narrowing, ...from }, ({ places, next }) => done({ rows: places, next })),
      act: (run, only, done) =>
        run('runRetries', { group, topic, only }, (result) => done({ ...result, count: result.started })),
    },
    h('p', null, RETRY_TEXT),
    facts(['Topic', topic], ...factsOf(narrowing)),
  );
}

/** For a viewer who may run the jobs, but may not list them. So it promises no number. */
function RunUnseenDialog({ answer: { topic }, ...props }: DialogProps): JSX.Element {
  const { group, onClose } = props;
  const { isRunning, error, run } = useAction();
  const start = (): void =>
    run('runRetries', { group, topic }, ({ started, isLowerBound, failed }) => {
      const missed = failed.map(
        ({ brokerName, message }) => ` Some may remain at broker group ${brokerName}: ${message}`,
      );
      const text = `${isLowerBound ? 'At least ' : ''}${counted(started, 'job')} can run now.${missed.join('')}`;
      finish(props, { text, severity: failed.length > 0 || started === 0 ? 'warning' : 'good' });
    });
  return h(
    Dialog,
    { title: 'Run all retries now', onClose, buttons: mainButton('Run all retries', isRunning, start) },
    h(
      'p',
      null,
      'All retries that ',
      h(Name, { text: topic }),
      ' has when you confirm become due at once. ',
      RETRY_TEXT,
    ),
    h(Failed, { error }),
  );
}
