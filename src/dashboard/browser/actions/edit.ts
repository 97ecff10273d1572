import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { DeadLetterEdits, RefusedDeadLetter } from '../../api/actions.ts';
import type { DeadLetterPage } from '../../api/dead-letters.ts';
import { Dialog, Failed } from '../dialog.ts';
import type { Notice } from '../view.ts';
import { withLineEndsOf } from './line-ends.ts';
import { ReplayDialog } from './replay.ts';

interface EditProps {
  readonly page: DeadLetterPage;
  /** What was typed before the dialog was closed. */
  readonly draft: Fields | null;
  readonly onDraft: (draft: Fields | null) => void;
  readonly onClose: () => void;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
}

/**
 * Corrects one dead letter, then continues as any other replay. Only fields that were changed are sent. The typed text
 * stays when the dialog is closed, such as by Escape.
 */
export function EditDialog({ page, draft, onDraft, onClose, refresh, notify }: EditProps): JSX.Element {
  const { group, letter, content } = page;
  const before = {
    body: content.text ?? '',
    topic: letter.topic ?? '',
    tag: letter.tag ?? '',
    keys: letter.keys.join('\n'),
  };
  const [typed, setTyped] = useState(draft);
  const now = typed ?? before;
  const change = (next: Fields | null): void => {
    setTyped(next);
    onDraft(next);
  };
  const undo = (event: Event): void => {
    // This button goes away.
    (event.currentTarget as HTMLElement).closest('dialog')?.querySelector<HTMLElement>('textarea, input')?.focus();
    change(null);
  };
  const [isReady, setIsReady] = useState(false);
  const [refused, setRefused] = useState<RefusedDeadLetter | null>(null);
  // An edited beginning would replace the complete body.
  const hasBody = content.text !== null && !content.cut;
  if (isReady) {
    const onBack = (refusal: RefusedDeadLetter | null): void => {
      setRefused(refusal);
      setIsReady(false);
    };
    const correction = { changes: changesOf(before, now), onBack };
    return h(ReplayDialog, {
      group,
      letters: [letter],
      correction,
      onClose,
      refresh,
      notify,
      onDone: () => onDraft(null),
    });
  }
  const set =
    (name: keyof typeof before) =>
    (event: Event): void =>
      change({ ...now, [name]: (event.currentTarget as HTMLInputElement).value });
  return h(
    Dialog,
    {
      title: 'Edit and replay a dead letter',
      onClose,
      cancel: 'Close',
      buttons: [
        typed === null ? null : h('button', { key: 'undo', type: 'button', onClick: undo }, 'Undo all changes'),
        h(
          'button',
          {
            key: 'next',
            type: 'button',
            class: 'main',
            disabled: now.topic.trim() === '',
            onClick: () => setIsReady(true),
          },
          'Continue',
        ),
      ],
    },
    hasBody
      ? h(
          'label',
          { class: 'field' },
          'Body',
          h('textarea', { rows: 12, value: now.body, spellcheck: false, dir: 'auto', onInput: set('body') }),
        )
      : h(
          'p',
          { class: 'secondary' },
          'The body is too large or not text, and stays as it is. To replace it: ledgermq dlq replay … --body-file FILE',
        ),
    h('label', { class: 'field' }, 'Topic', h('input', { value: now.topic, spellcheck: false, onInput: set('topic') })),
    h('label', { class: 'field' }, 'Tag', h('input', { value: now.tag, spellcheck: false, onInput: set('tag') })),
    h(
      'label',
      { class: 'field' },
      'Keys, one in a line',
      h('textarea', { rows: 2, value: now.keys, spellcheck: false, onInput: set('keys') }),
    ),
    h(Failed, { error: refused }),
  );
}

export type Fields = { readonly body: string; readonly topic: string; readonly tag: string; readonly keys: string };

function changesOf(before: Fields, now: Fields): DeadLetterEdits {
  const body = withLineEndsOf(before.body, now.body);
  const topic = now.topic.trim();
  return {
    ...(body === before.body ? {} : { body }),
    ...(topic === before.topic ? {} : { topic }),
    ...(now.tag === before.tag ? {} : { tag: now.tag.trim() }),
    ...(now.keys === before.keys ? {} : { keys: now.keys.split('\n').filter((key) => key !== '') }),
  };
}
