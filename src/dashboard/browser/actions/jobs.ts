import { type ComponentChildren, h, type JSX } from 'preact';
import type { PageBase } from '../../api/common.ts';
import type { JobRow, JobsPage } from '../../api/jobs.ts';
import { shellWord } from '../../texts/format.ts';
import { headlineOf } from '../../texts/job-texts.ts';
import { Dialog, Failed, useAction } from '../dialog.ts';
import { Name } from '../elements.ts';
import { ActionButton } from '../view.ts';
import { facts, finish, type ListDialogProps } from './list-dialog.ts';

/** The list in which an action begins. */
export interface JobList extends Omit<ListDialogProps, 'onClose'> {
  readonly answer: JobsPage;
}

/** One job, in a list or on its own page. */
interface OneJob extends Omit<JobList, 'answer'> {
  readonly answer: PageBase & Pick<JobsPage, 'topic' | 'state'>;
  readonly job: Pick<JobRow, 'msgId' | 'keys' | 'bodyStart' | 'reason' | 'dueMs'>;
  /** Leaves the job's own page, which a removed job does not have. */
  readonly leave?: () => void;
}

const flagsOf = ({ group, answer }: Omit<OneJob, 'job'>): string =>
  `--topic ${shellWord(answer.topic)} --group ${shellWord(group)}`;

/** The dialogs cancel a delayed job for all groups, so the commands in their place must do that, too. */
export const cancelFlagOf = (state: JobsPage['state']): string => (state === 'delayed' ? ' --cancel-delayed' : '');

/** “Run now”, “Remove”, “End” and “Run again”, as far as the state of the list allows them. */
export function JobButtons({ job, isSmall, ...list }: OneJob & { readonly isSmall: boolean }): JSX.Element {
  const { answer } = list;
  const button = { answer, isSmall };
  if (answer.state === 'inProgress') return h('div', { class: 'acts' }, h(EndButton, { ...list, job, isSmall }));
  if (answer.state === 'finished') return h('div', { class: 'acts' }, h(RerunButton, { ...list, job, isSmall }));
  return h(
    'div',
    { class: 'acts' },
    h(ActionButton, {
      ...button,
      label: 'Run now…',
      action: 'runJob',
      command: `ledgermq message run ${job.msgId} ${flagsOf(list)}${answer.state === 'delayed' ? ' --all-groups' : ''}`,
      dialog: (onClose) => h(RunDialog, { ...list, job, onClose }),
    }),
    h(ActionButton, {
      ...button,
      label: 'Remove…',
      isDanger: true,
      action: 'removeJob',
      command: `ledgermq message remove ${job.msgId} ${flagsOf(list)}${cancelFlagOf(answer.state)}`,
      dialog: (onClose) => h(RemoveDialog, { ...list, job, onClose }),
    }),
  );
}

function EndButton({ isSmall, ...props }: OneJob & { readonly isSmall: boolean }): JSX.Element {
  return h(ActionButton, {
    answer: props.answer,
    isSmall,
    label: 'End…',
    isDanger: true,
    action: 'endJob',
    command: `ledgermq message remove ${props.job.msgId} ${flagsOf(props)} --force`,
    dialog: (onClose) => h(EndDialog, { ...props, onClose }),
  });
}

function RerunButton({ isSmall, ...props }: OneJob & { readonly isSmall: boolean }): JSX.Element {
  return h(ActionButton, {
    answer: props.answer,
    isSmall,
    label: 'Run again…',
    action: 'rerunJob',
    command: `ledgermq message rerun ${props.job.msgId} ${flagsOf(props)}`,
    dialog: (onClose) => h(RerunDialog, { ...props, onClose }),
  });
}

function finishRemoval(
  { leave, refresh, ...props }: Omit<OneJob, 'job'> & Pick<ListDialogProps, 'onClose'>,
  text: string,
): void {
  finish({ ...props, refresh: leave ?? refresh }, { text, severity: 'good', isForNextPage: leave !== undefined });
}

export function mainButton(label: string, isDisabled: boolean, onClick: () => void): JSX.Element {
  return h('button', { type: 'button', class: 'main', disabled: isDisabled, onClick }, label);
}

const factsOf = ({ msgId, keys, bodyStart, reason }: OneJob['job']): ComponentChildren =>
  facts(
    ['Id', msgId],
    ['Keys', keys.join(', ')],
    ['Body', bodyStart?.text],
    ['Last error', reason && headlineOf(reason)],
  );

export const RETRY_TEXT = 'The attempts that were made still count. A pause or limit of the queue still applies.';

const RUN_TEXTS: Partial<Record<JobsPage['state'], string>> = {
  delayed: 'The job enters its queue now. Other groups that read the topic get it early, too.',
  waiting:
    'The job goes next. Pauses and limits still apply, and with order by key the earlier jobs of its key go first.',
};

function RunDialog({ job, ...props }: OneJob & Pick<ListDialogProps, 'onClose'>): JSX.Element {
  const { group, answer, onClose } = props;
  const { isRunning, error, run } = useAction();
  const start = (): void =>
    run('runJob', { group, topic: answer.topic, msgId: job.msgId }, ({ message }) =>
      finish(props, { text: message, severity: 'good' }),
    );
  return h(
    Dialog,
    { title: 'Run a job now', onClose, buttons: mainButton('Run 1 job', isRunning, start) },
    h('p', null, RUN_TEXTS[answer.state] ?? RETRY_TEXT),
    factsOf(job),
    h(Failed, { error }),
  );
}

function RerunDialog({ job, ...props }: OneJob & Pick<ListDialogProps, 'onClose'>): JSX.Element {
  const { group, answer, onClose } = props;
  const { isRunning, error, run } = useAction();
  const start = (): void =>
    run('rerunJob', { group, topic: answer.topic, msgId: job.msgId }, ({ message }) =>
      finish(props, { text: message, severity: 'good' }),
    );
  return h(
    Dialog,
    { title: 'Run a job again', onClose, buttons: mainButton('Run 1 job again', isRunning, start) },
    h(
      'p',
      null,
      'This adds a copy with a new id, which only the group ',
      h(Name, { text: group }),
      ' gets. Its handler does all its work a second time.',
    ),
    factsOf(job),
    h(Failed, { error }),
  );
}

function RemoveDialog({ job, ...props }: OneJob & Pick<ListDialogProps, 'onClose'>): JSX.Element {
  const { group, answer, onClose } = props;
  const { isRunning, error, run } = useAction();
  const remove = (): void =>
    run(
      'removeJob',
      { group, topic: answer.topic, msgId: job.msgId, isDelayed: answer.state === 'delayed' },
      ({ message }) => finishRemoval(props, message),
    );
  const effect =
    answer.state === 'delayed'
      ? 'The job is removed for all groups: others that read the topic lose it, too.'
      : [
          h(Name, { text: group }),
          ' will never get this job. It does not become a dead letter. Other groups still get it.',
        ];
  return h(
    Dialog,
    {
      title: 'Remove a job',
      onClose,
      cancel: 'Keep it',
      buttons: h('button', { type: 'button', class: 'danger', disabled: isRunning, onClick: remove }, 'Remove 1 job'),
    },
    h('p', null, effect, ' There is no way back.'),
    factsOf(job),
    h(Failed, { error }),
  );
}

function EndDialog({ job, ...props }: OneJob & Pick<ListDialogProps, 'onClose'>): JSX.Element {
  const { group, answer, onClose } = props;
  const { isRunning, error, run } = useAction();
  const end = (): void =>
    run('endJob', { group, topic: answer.topic, msgId: job.msgId }, ({ message }) => finishRemoval(props, message));
  return h(
    Dialog,
    {
      title: 'End a running job',
      onClose,
      cancel: 'Let it run',
      buttons: h('button', { type: 'button', class: 'danger', disabled: isRunning, onClick: end }, 'End 1 job'),
    },
    h(
      'p',
      null,
      'The job is removed, without a retry or a dead letter. Jobs that wait for it count it as failed. There is no way back.',
    ),
    h('p', null, 'Its worker aborts the handler’s signal at once. A handler that ignores the signal keeps running.'),
    h(
      'p',
      null,
      'Such a handler keeps its slot until consumeTimeoutMs, by default 3 hours. To free it sooner, restart the worker.',
    ),
    factsOf(job),
    h(Failed, { error }),
  );
}
