import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import { Dialog, Failed, useAction } from '../dialog.ts';
import { Name } from '../elements.ts';
import { goTo } from '../navigation.ts';
import type { Notice } from '../view.ts';

const OPTIONAL = [
  ['tag', 'Tag'],
  ['key', 'Key'],
  ['orderingKey', 'Ordering key'],
] as const;

interface SendProps {
  readonly topic: string;
  readonly onClose: () => void;
  readonly notify: (notice: Notice) => void;
}

/** Leads to the page of the message, which shows the groups that have consumed it, if the user may read it. */
export function SendDialog({ topic, onClose, notify }: SendProps): JSX.Element {
  const [fields, setFields] = useState({ body: '', tag: '', key: '', orderingKey: '' });
  const { isRunning, error, run } = useAction();
  const bound = (
    name: keyof typeof fields,
  ): { value: string; spellcheck: boolean; onInput: (event: Event) => void } => ({
    value: fields[name],
    spellcheck: false,
    onInput: (event) => setFields({ ...fields, [name]: (event.currentTarget as HTMLInputElement).value }),
  });
  const given = Object.fromEntries(
    OPTIONAL.map(([name]) => [name, fields[name].trim()]).filter(([, value]) => value !== ''),
  );
  const send = (): void =>
    run('sendMessage', { topic, body: fields.body, ...given }, ({ message, msgId, isReadable }) => {
      notify({ text: message, severity: 'good', isForNextPage: isReadable });
      onClose();
      if (isReadable) goTo(['message'], { id: msgId });
    });
  return h(
    Dialog,
    {
      title: ['Send a test message to ', h(Name, { text: topic })],
      onClose,
      buttons: h('button', { type: 'button', class: 'main', disabled: isRunning, onClick: send }, 'Send message'),
    },
    h('p', null, 'This is a real message: every consumer group that reads the topic processes it.'),
    h('label', { class: 'field' }, 'Body', h('textarea', { rows: 6, ...bound('body') })),
    OPTIONAL.map(([name, label]) =>
      h('label', { key: name, class: 'field' }, `${label} (optional)`, h('input', bound(name))),
    ),
    h(Failed, { error }),
  );
}
