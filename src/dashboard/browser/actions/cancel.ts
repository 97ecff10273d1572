import { h, type JSX } from 'preact';
import type { MessageRow } from '../../api/messages.ts';
import { formatBytes } from '../../texts/format.ts';
import { Dialog, Failed, useAction } from '../dialog.ts';
import { Name, Time } from '../elements.ts';
import { goTo } from '../navigation.ts';
import type { Notice } from '../view.ts';

interface CancelProps {
  readonly message: MessageRow;
  readonly onClose: () => void;
  readonly notify: (notice: Notice) => void;
}

export function CancelDialog({
  message: { msgId, topic, dueMs, keys, size },
  onClose,
  notify,
}: CancelProps): JSX.Element {
  const { isRunning, error, run } = useAction();
  const cancel = (): void =>
    run('cancelDelayed', { msgId, topic }, ({ message }) => {
      notify({ text: message, severity: 'good', isForNextPage: true });
      onClose();
      // The page of the message would find nothing.
      goTo(['topics', topic]);
    });
  return h(
    Dialog,
    {
      title: 'Cancel a delayed message',
      onClose,
      cancel: 'Keep it',
      buttons: h('button', { type: 'button', class: 'danger', disabled: isRunning, onClick: cancel }, 'Cancel message'),
    },
    h('p', null, 'The message will never be delivered. There is no way back.'),
    h(
      'dl',
      { class: 'facts' },
      h('dt', null, 'Id'),
      h('dd', { class: 'mono' }, msgId),
      h('dt', null, 'Topic'),
      h('dd', null, h(Name, { text: topic })),
      h('dt', null, 'Keys'),
      h('dd', null, h(Name, { text: keys.join(', ') || '–' })),
      h('dt', null, 'Size'),
      h('dd', null, formatBytes(size)),
      h('dt', null, 'Due'),
      h('dd', null, h(Time, { ms: dueMs })),
    ),
    h(Failed, { error }),
  );
}
