import { type ComponentChildren, h, type JSX, type RefObject } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Actions, FailedGroup, JobNarrowing, JobPlace } from '../../api/actions.ts';
import type { PageBase } from '../../api/common.ts';
import type { JobRow, JobsPage } from '../../api/jobs.ts';
import { formatCount, formatNumberOf, shellWord } from '../../texts/format.ts';
import { Dialog, Failed, type Running, useAction } from '../dialog.ts';
import { Name } from '../elements.ts';
import { ActionButton, type Notice } from '../view.ts';

/** Jobs in one request. */
const PIECE = 1_000;
const MAX_MATCHES = 100_000;

type Started = Actions['runRetries']['answer'];

/** The list in which an action begins. */
export interface JobList {
  readonly group: string;
  readonly answer: JobsPage;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
}

export interface DialogProps extends JobList {
  readonly onClose: () => void;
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

/** “Run now”, “Remove” and “End”, as far as the state of the list allows them. */
export function JobButtons({ job, isSmall, ...list }: OneJob & { readonly isSmall: boolean }): JSX.Element {
  const { answer } = list;
  const button = { answer, isSmall };
  if (answer.state === 'inProgress') return h('div', { class: 'acts' }, h(EndButton, { ...list, job, isSmall }));
  return h(
    'div',
    { class: 'acts' },
    answer.state === 'waiting' && job.dueMs === null
      ? null
      : h(ActionButton, {
          ...button,
          label: 'Run now…',
          action: 'runJob',
          command: `ledgermq message run ${job.msgId} ${flagsOf(list)}`,
          dialog: (onClose) => h(RunDialog, { ...list, job, onClose }),
        }),
    h(ActionButton, {
      ...button,
      label: 'Remove…',
      isDanger: true,
      action: 'removeJob',
      command: `ledgermq message remove ${job.msgId} ${flagsOf(list)}`,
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

/** The commands refuse `--worker`. Without it, they would act on more jobs than the list has. */
const NARROWINGS: Readonly<Record<keyof JobNarrowing, readonly [title: string, flag: string]>> = {
  error: ['Error contains', '--error'],
  worker: ['Worker', '--worker'],
  key: ['Key', '--key'],
  tag: ['Tag', '--tag'],
  orderingKey: ['Ordering key', '--ordering-key'],
};

export const narrowingFacts = (narrowing: JobNarrowing): (readonly [string, string])[] =>
  Object.entries(narrowing).map(([name, text]) => [NARROWINGS[name as keyof JobNarrowing][0], text]);

export const narrowingFlags = (narrowing: JobNarrowing): string =>
  Object.entries(narrowing)
    .map(([name, text]) => ` ${NARROWINGS[name as keyof JobNarrowing][1]} ${shellWord(text)}`)
    .join('');

/** Runs all retries, or those to which the list is narrowed. */
export function RunAllButton({ narrowing, ...list }: JobList & { readonly narrowing: JobNarrowing }): JSX.Element {
  const isAll = Object.keys(narrowing).length === 0;
  return h(ActionButton, {
    label: isAll ? 'Run all now…' : 'Run all that match…',
    action: 'runRetries',
    answer: list.answer,
    command: `ledgermq group retry ${shellWord(list.group)} --topic ${shellWord(list.answer.topic)}${narrowingFlags(narrowing)}`,
    dialog: (onClose) =>
      isAll ? h(RunAllDialog, { ...list, onClose }) : h(RunMatchingDialog, { ...list, narrowing, onClose }),
  });
}

export function finish({ notify, refresh, onClose }: Omit<DialogProps, 'answer'>, notice: Notice): void {
  notify(notice);
  refresh();
  onClose();
}

function finishRemoval(
  { leave, refresh, ...props }: Omit<OneJob, 'job'> & Pick<DialogProps, 'onClose'>,
  text: string,
): void {
  finish({ ...props, refresh: leave ?? refresh }, { text, severity: 'good', isForNextPage: leave !== undefined });
}

function startedNotice({ started, failed }: Started): Notice {
  const missed = [...new Set(failed.map(({ brokerName, code }) => `${brokerName} (${code})`))].join(', ');
  const text = `${formatNumberOf(started, 'job')} can run now.${missed === '' ? '' : ` Retries may still wait at broker group ${missed}.`}`;
  return { text, severity: failed.length > 0 || started === 0 ? 'warning' : 'good' };
}

function mainButton(label: string, isDisabled: boolean, onClick: () => void): JSX.Element {
  return h('button', { type: 'button', class: 'main', disabled: isDisabled, onClick }, label);
}

export function facts(...rows: readonly (readonly [string, string | null | undefined])[]): ComponentChildren {
  const known = rows.flatMap(([title, text]) => (text ? [h('dt', null, title), h('dd', null, h(Name, { text }))] : []));
  return h('dl', { class: 'facts' }, known);
}

const factsOf = ({ msgId, keys, bodyStart, reason }: OneJob['job']): ComponentChildren =>
  facts(['Id', msgId], ['Keys', keys.join(', ')], ['Body', bodyStart?.text], ['Last error', reason?.split('\n', 1)[0]]);

const RETRY_TEXT = 'The attempts that were made still count. A pause or limit of the queue still applies.';

function RunDialog({ job, ...props }: OneJob & Pick<DialogProps, 'onClose'>): JSX.Element {
  const { group, answer, onClose } = props;
  const { isRunning, error, run } = useAction();
  const start = (): void =>
    run('runJob', { group, topic: answer.topic, msgId: job.msgId }, ({ message }) =>
      finish(props, { text: message, severity: 'good' }),
    );
  return h(
    Dialog,
    { title: 'Run a job now', onClose, buttons: mainButton('Run 1 job', isRunning, start) },
    h(
      'p',
      null,
      answer.state === 'delayed' ? 'The job enters its queue now, for all groups that read the topic.' : RETRY_TEXT,
    ),
    factsOf(job),
    h(Failed, { error }),
  );
}

function RemoveDialog({ job, ...props }: OneJob & Pick<DialogProps, 'onClose'>): JSX.Element {
  const { group, answer, onClose } = props;
  const { isRunning, error, run } = useAction();
  const remove = (): void =>
    run('removeJob', { group, topic: answer.topic, msgId: job.msgId }, ({ message }) => finishRemoval(props, message));
  const effect =
    answer.state === 'delayed'
      ? 'The job is cancelled for all groups that read the topic.'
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

function EndDialog({ job, ...props }: OneJob & Pick<DialogProps, 'onClose'>): JSX.Element {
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
    h(
      'p',
      null,
      'Its worker aborts the handler’s signal, by default within 10 s. A handler that ignores the signal keeps running.',
    ),
    h(
      'p',
      null,
      'Such a handler keeps its slot until consumeTimeoutMs, by default 15 minutes. To free it sooner, restart the worker.',
    ),
    factsOf(job),
    h(Failed, { error }),
  );
}

function RunAllDialog(props: DialogProps): JSX.Element {
  const { group, answer, onClose } = props;
  const { isRunning, error, run } = useAction();
  const start = (): void =>
    run('runRetries', { group, topic: answer.topic }, (result) => finish(props, startedNotice(result)));
  const label = `Run ${formatNumberOf(answer.counts?.retrying ?? 0, 'job')}`;
  return h(
    Dialog,
    { title: 'Run all retries now', onClose, buttons: mainButton(label, isRunning, start) },
    h('p', null, 'All retries of ', h(Name, { text: answer.topic }), ' become due at once. ', RETRY_TEXT),
    h(Failed, { error }),
  );
}

/**
 * The retries that match. All are chosen before the first one runs, so that one that fails again is not started a
 * second time.
 */
interface Matches {
  readonly places: readonly JobPlace[];
  readonly failed: readonly FailedGroup[];
  readonly isDone: boolean;
  /** The search ended at MAX_MATCHES. */
  readonly hasMore: boolean;
}

function useMatches(
  request: Actions['previewRun']['request'],
  isOpen: RefObject<boolean>,
  run: Running['run'],
): Matches {
  const [matches, setMatches] = useState<Matches>({ places: [], failed: [], isDone: false, hasMore: false });
  const search = (before: readonly JobPlace[], cursor: { readonly cursor?: string }): void =>
    run('previewRun', { ...request, ...cursor }, ({ places: found, next, failed }) => {
      // A retry that has failed again during the search is listed twice.
      const places = [...new Map([...before, ...found].map((place) => [JSON.stringify(place), place])).values()];
      const goesOn = next !== null && places.length < MAX_MATCHES && isOpen.current === true;
      setMatches({ places, failed, isDone: !goesOn, hasMore: next !== null && !goesOn });
      if (goesOn) search(places, { cursor: next });
    });
  useEffect(() => search([], {}), []);
  return matches;
}

/** Sends the jobs in pieces. After a failure it goes on where it was, and closing the dialog stops it. */
function RunMatchingDialog({ narrowing, ...props }: DialogProps & { readonly narrowing: JobNarrowing }): JSX.Element {
  const { group, answer, onClose } = props;
  const { topic } = answer;
  const { error, run } = useAction();
  const isOpen = useRef(true);
  const { places, failed, isDone, hasMore } = useMatches({ group, topic, narrowing }, isOpen, run);
  const [progress, setProgress] = useState<(Started & { readonly sent: number }) | null>(null);
  useEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );
  const send = (sent: number, before: Started): void => {
    setProgress({ ...before, sent });
    if (sent === places.length || !isOpen.current) {
      const { text, severity } = startedNotice(before);
      const isPart = hasMore || sent < places.length;
      finish(props, isPart ? { text: `${text} Further retries may match.`, severity: 'warning' } : { text, severity });
      return;
    }
    const only = places.slice(sent, sent + PIECE);
    run('runRetries', { group, topic, only }, ({ started, failed: missed }) =>
      send(sent + only.length, { started: before.started + started, failed: [...before.failed, ...missed] }),
    );
  };
  const isSending = progress !== null && error === null;
  const left = places.length - (progress?.sent ?? 0);
  const start = (): void => send(progress?.sent ?? 0, progress ?? { started: 0, failed });
  return h(
    Dialog,
    {
      title: 'Run the matching retries now',
      onClose,
      cancel: isSending ? 'Stop' : 'Cancel',
      buttons: mainButton(`Run ${formatNumberOf(left, 'job')}`, !isDone || left === 0 || isSending, start),
    },
    facts(...narrowingFacts(narrowing)),
    h('p', null, RETRY_TEXT),
    hasMore ? h('p', { class: 'warning' }, 'Further retries match. Repeat this afterwards for them.') : null,
    isDone || error !== null ? null : h('p', { class: 'secondary', role: 'status' }, 'Searching …'),
    progress === null
      ? null
      : h('p', { role: 'status' }, `${formatCount(progress.sent)} of ${formatCount(places.length)} done`),
    h(Failed, { error }),
  );
}
