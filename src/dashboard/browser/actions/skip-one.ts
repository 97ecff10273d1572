import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { MessagePlace, SkipPreview } from '../../api/actions.ts';
import type { PageBase } from '../../api/common.ts';
import { formatCount, shellWord } from '../../texts/format.ts';
import { Dialog, Failed, useAction, usePreview } from '../dialog.ts';
import { Name } from '../elements.ts';
import { ActionButton, type Notice } from '../view.ts';
import { resetNotice } from './restore.ts';

interface SkipOneProps {
  readonly group: string;
  readonly message: MessagePlace;
  readonly onClose: () => void;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
}

interface SkipOneButtonProps extends Omit<SkipOneProps, 'onClose'> {
  readonly answer: PageBase;
  readonly isSmall: boolean;
}

export function SkipOneButton({ answer, isSmall, ...props }: SkipOneButtonProps): JSX.Element {
  const { topic, brokerName, queueId, offset } = props.message;
  const queue = `--topic ${shellWord(topic)} --broker-group ${shellWord(brokerName)} --queue ${queueId}`;
  return h(ActionButton, {
    label: 'Skip this message…',
    isDanger: true,
    action: 'skipMessage',
    answer,
    isSmall,
    command: `ledgermq group skip ${shellWord(props.group)} ${queue} --offset ${offset} --dry-run`,
    dialog: (onClose) => h(SkipOneDialog, { ...props, onClose }),
  });
}

/** Takes a group past the message that holds up a queue, if that is still its next one. */
function SkipOneDialog({ group, message, onClose, refresh, notify }: SkipOneProps): JSX.Element {
  const { topic, brokerName, queueId, offset } = message;
  const request = { group, topic, brokerName, queueId, offset };
  const preview = usePreview('previewSkip', request);
  const plan = preview.answer;
  const { isRunning, error, run } = useAction();

  const skip = (): void =>
    run('skipMessage', { ...request, ...(plan?.mayRepeat && { acceptsRepeats: true }) }, (result) => {
      const done = `the message at offset ${formatCount(offset)} of ${brokerName}/${queueId} is skipped. Its handler may have just succeeded, or may still do so`;
      notify(resetNotice({ group, topic, notify, refresh }, result, done));
      refresh();
      onClose();
    });
  const disabled = plan === null || isRunning || error?.code === 'CHANGED';

  return h(
    Dialog,
    {
      title: ['Skip one message for ', h(Name, { text: group })],
      onClose,
      buttons: h('button', { type: 'button', class: 'danger', disabled, onClick: skip }, 'Skip 1 message'),
    },
    h(
      'p',
      null,
      h(
        'strong',
        null,
        h(Name, { text: group }),
        ` will not try again to process the message at offset ${formatCount(offset)} of `,
        h(Name, { text: `${topic} ${brokerName}/${queueId}` }),
        '.',
      ),
    ),
    plan === null ? null : h(OtherMessages, plan),
    h(
      'p',
      null,
      'An attempt that is running now may still succeed. The message stays in its topic, and does not become a dead letter. Other groups still get it.',
    ),
    h(Failed, { error: preview.error ?? error }),
  );
}

function OtherMessages({ hasOwner, mayRepeat }: SkipPreview): JSX.Element {
  if (mayRepeat > 0) {
    const cause = 'This consumer cannot skip one message, because it is an older client or one of RocketMQ.';
    return h('p', { class: 'warning' }, `${cause} It gets up to ${counted(mayRepeat, 'later message')} again.`);
  }

  const text = hasOwner
    ? 'No finished message runs again. If the message is in a batch, the unfinished rest of that batch comes again. A “for await” loop that hangs in this message stays stuck: restart its process.'
    : 'No consumer has this queue now. The next one begins with the message after this one.';
  return h('p', null, text);
}
