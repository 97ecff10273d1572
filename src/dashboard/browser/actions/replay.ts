import { type ComponentChildren, h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { counted } from '../../../base/counted.ts';
import type { DeadLetterEdits, RefusedDeadLetter } from '../../api/actions.ts';
import { formatCount } from '../../texts/format.ts';
import { Dialog, Failed } from '../dialog.ts';
import { Name } from '../elements.ts';
import type { Notice } from '../view.ts';
import { PIECE } from './bulk.ts';
import { isTicked, type LetterSelection, selectionFacts } from './dead-letter-selection.ts';
import { check } from './list-dialog.ts';
import { type Plan, type Progress, usePieces, usePlan } from './replay-steps.ts';

/** Above this, the number of dead letters must be typed. */
const MANY = 100;

interface ReplayProps {
  readonly group: string;
  readonly letters: LetterSelection;
  readonly onClose: () => void;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
  readonly onDone?: () => void;
  readonly correction?: Correction;
}

/** A dead letter that was edited. */
interface Correction {
  readonly changes: DeadLetterEdits;
  /**
   * Returns to the editor, which still has the text.
   * @param refused why the dead letter was not replayed; null if the user wants to go back
   */
  readonly onBack: (refused: RefusedDeadLetter | null) => void;
}

/**
 * Names the consumer groups that will receive the messages. By default it retries: only the group that failed gets
 * them, and only those that are still dead.
 */
export function ReplayDialog({
  group,
  letters,
  onClose,
  refresh,
  notify,
  onDone,
  correction,
}: ReplayProps): JSX.Element {
  const [isRepeating, setIsRepeating] = useState(false);
  const [typed, setTyped] = useState('');
  const changes = correction?.changes;
  const [ownGroupOnly, setOwnGroupOnly] = useState(changes?.topic === undefined);
  const edited = Object.keys(changes ?? {});
  const mayRetry = ownGroupOnly && edited.length === 0;
  const retry = mayRetry && !isRepeating;
  const chosen = isTicked(letters)
    ? letters.flatMap(({ brokerName, offset, replays }) =>
        retry && replays > 0 ? [] : { brokerName, offset, replays },
      )
    : null;
  const leftOut = isTicked(letters) ? letters.length - (chosen?.length ?? 0) : 0;
  const losesKeys = !retry && (!isTicked(letters) || letters.some(({ dedupKey }) => dedupKey !== null));
  const newTopic = changes?.topic === undefined ? {} : { topic: changes.topic };
  const choice =
    chosen === null ? { filter: { ...letters, ...(retry && { notReplayed: true }) } } : { letters: chosen };
  const { plan, error: failure } = usePlan(
    chosen?.length === 0 ? null : { group, ...choice, ...newTopic, ...(retry && { retry }) },
  );

  const request = {
    group,
    letters: plan?.letters ?? [],
    ownGroupOnly,
    ...(retry && { retry }),
    ...(changes && { changes }),
  };
  const { progress, error, start } = usePieces(request, (end) => {
    const [refused] = end.refused;
    if (correction !== undefined && refused !== undefined) return correction.onBack(refused);
    notify(noticeOf(end));
    onDone?.();
    refresh();
    onClose();
  });
  const isStarted = progress !== null;
  const isRunning = isStarted && error === null;
  const isSure =
    plan !== null && plan.count > 0 && (plan.count <= MANY || typed.replaceAll(/\D/g, '') === String(plan.count));
  const status = plan && progress && progressText(plan, progress, isRunning);
  const closeLabel = isRunning ? 'Close' : 'Cancel';
  const pendingText = chosen?.length === 0 ? 'These were replayed before.' : 'Counting …';
  const pending = failure === null ? h('p', { class: 'secondary' }, pendingText) : null;

  return h(
    Dialog,
    {
      title: ['Replay dead letters of ', h(Name, { text: group })],
      onClose: correction === undefined ? onClose : () => correction.onBack(null),
      cancel: correction === undefined ? closeLabel : 'Back',
      buttons: h(
        'button',
        { type: 'button', class: 'danger', disabled: !isSure || isRunning, onClick: start },
        plan === null ? 'Replay' : `Replay ${counted(progress?.rest.length ?? plan.count, 'dead letter')}`,
      ),
    },
    selectionFacts(letters),
    plan === null ? pending : h(Receivers, { plan, onlyGroup: ownGroupOnly ? group : null }),
    plan === null || leftOut === 0 ? null : h('p', { class: 'warning' }, leftOutText(leftOut)),
    check('Only for this group', ownGroupOnly, isStarted ? null : setOwnGroupOnly),
    mayRetry
      ? check(
          'Also if it was replayed before, or its key is taken or has moved',
          isRepeating,
          isStarted ? null : setIsRepeating,
        )
      : null,
    edited.length === 0 ? null : h('p', null, `It is sent with your changes to: ${edited.join(', ')}.`),
    losesKeys ? h('p', null, 'The copy has no deduplication key, so it does not hold back a duplicate.') : null,
    plan !== null && plan.count > MANY
      ? h(
          'label',
          { class: 'field' },
          `Type ${plan.count} to replay so many`,
          h('input', {
            value: typed,
            inputMode: 'numeric',
            onInput: (event: Event) => setTyped((event.currentTarget as HTMLInputElement).value),
          }),
        )
      : null,
    status !== null && h('p', { class: 'secondary', role: 'status' }, status),
    h(Failed, { error: failure ?? error }),
  );
}

const leftOutText = (count: number): string =>
  `Left out: ${counted(count, 'selected dead letter')} that ${count === 1 ? 'was' : 'were'} replayed before.`;

function Receivers({ plan, onlyGroup }: { readonly plan: Plan; readonly onlyGroup: string | null }): JSX.Element {
  const { refused, count, again, next, topics } = plan;
  const others = onlyGroup === null ? 'Every group that reads a topic gets them' : 'Other groups skip them';
  return h(
    'div',
    { class: 'stack' },
    count + refused.length === 0
      ? h('p', null, 'No dead letter matches.')
      : h(
          'p',
          null,
          `They are sent to their topics again, oldest first. ${others}. The dead letters stay as a record.`,
        ),
    again === 0
      ? null
      : h('p', { class: 'warning' }, `${formatCount(again)} of these ${again === 1 ? 'was' : 'were'} replayed before.`),
    next === null ? null : h('p', { class: 'warning' }, 'These are the oldest. Repeat this afterwards for the others.'),
    h(
      'ul',
      { class: 'plain' },
      topics.map(({ topic, count, ...readers }) =>
        h(
          'li',
          { key: topic },
          `${formatCount(count)} to the topic `,
          h('strong', null, h(Name, { text: topic })),
          ', read by ',
          groupNames(readers, onlyGroup),
        ),
      ),
    ),
    refused.length === 0
      ? null
      : h(
          'p',
          { class: 'warning' },
          `${formatCount(refused.length)} cannot be replayed: `,
          h(Name, { text: refused[0]?.message ?? '' }),
        ),
  );
}

function groupNames(
  { groups, mayHaveMoreGroups }: Omit<Plan['topics'][number], 'topic' | 'count'>,
  onlyGroup: string | null,
): ComponentChildren {
  if (onlyGroup !== null) {
    const mayRead = groups === null || mayHaveMoreGroups || groups.includes(onlyGroup);
    return mayRead ? h(Name, { text: onlyGroup }) : 'no group';
  }

  if (groups === null) return 'groups that are not known yet';
  if (groups.length === 0) return 'no group that you can see';
  const names = groups.map((name, at) => [at > 0 ? ', ' : '', h(Name, { text: name })]);
  return [names, mayHaveMoreGroups ? ', and perhaps further groups' : ''];
}

function progressText({ count }: Plan, { replayed, refused }: Progress, isRunning: boolean): string | null {
  if (count <= PIECE) return isRunning ? 'Replaying … This goes on if you close the dialog.' : null;

  const done = `Of ${counted(count, 'dead letter')}, ${formatCount(replayed)} are replayed and ${formatCount(refused.length)} refused.`;
  return `${done} ${isRunning ? 'The replay stops if you close the dialog.' : 'The failed request may have sent more.'}`;
}

function noticeOf({ replayed, refused, rest }: Progress): Notice {
  const [first] = refused;
  const remarks = [
    rest.length > 0 && `The replay has stopped before the ${formatCount(rest.length)} newest.`,
    first !== undefined && `${formatCount(refused.length)} refused: ${first.code} ${first.message}`,
  ].filter((remark) => remark !== false);
  const text = [`${counted(replayed, 'dead letter')} replayed.`, ...remarks].join(' ');
  return { text, severity: remarks.length === 0 ? 'good' : 'warning' };
}
