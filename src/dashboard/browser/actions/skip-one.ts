import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { MessagePlace } from '../../api/actions.ts';
import type { PageBase } from '../../api/common.ts';
import { formatCount, shellWord } from '../../texts/format.ts';
import { missedText } from '../../texts/missed-texts.ts';
import { Dialog, Failed, useAction, usePreview } from '../dialog.ts';
import { Name } from '../elements.ts';
import { ActionButton, type Notice } from '../view.ts';
import { POP_WARNING } from './reset-effect.ts';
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
    command: `ledgermq group reset-offset ${shellWord(props.group)} ${queue} --offset ${offset + 1} --dry-run`,
    dialog: (onClose) => h(SkipOneDialog, { ...props, onClose }),
  });
}

/** Moves a group past the message that holds up a queue, if that is still its next one. */
function SkipOneDialog({ group, message, onClose, refresh, notify }: SkipOneProps): JSX.Element {
  const { topic, brokerName, queueId, offset } = message;
  const preview = usePreview('previewReset', {
    group,
    topic,
    to: { offset: offset + 1 },
    queue: { brokerName, queueId },
  });
  const { isRunning, error, run } = useAction();
  const move = preview.answer?.queues[0];
  const isNext = move?.to === offset + 1 && (move.from === null || move.from <= offset) && (move.skips ?? 0) <= 1;
  const skip = (): void =>
    run('skipMessage', { group, topic, brokerName, queueId, offset }, (result) => {
      const done = `${counted(result.moved, 'message')} skipped at offset ${formatCount(offset)} of ${brokerName}/${queueId}. An attempt that was running may still succeed`;
      notify(resetNotice({ group, topic, notify, refresh }, result, done));
      refresh();
      onClose();
    });
  const place = h(Name, { text: `${topic} ${brokerName}/${queueId}` });
  return h(
    Dialog,
    {
      title: ['Skip one message for ', h(Name, { text: group })],
      onClose,
      buttons: h(
        'button',
        { type: 'button', class: 'danger', disabled: !isNext || isRunning || error?.code === 'CHANGED', onClick: skip },
        'Skip 1 message',
      ),
    },
    h(
      'p',
      null,
      h(
        'strong',
        null,
        h(Name, { text: group }),
        ` will not try again to process the message at offset ${formatCount(offset)} of `,
        place,
        '.',
      ),
    ),
    h(
      'p',
      null,
      'The group continues with the next one. An attempt that is running now may still succeed. The message stays in its topic, and does not become a dead letter. Other groups still get it.',
    ),
    preview.answer?.members === 0 ? h('p', { class: 'warning' }, POP_WARNING) : null,
    preview.answer === null || isNext
      ? null
      : h(
          'p',
          { class: 'warning' },
          move === undefined
            ? missedText(preview.answer.failed) || `${brokerName} does not have this queue.`
            : 'The group is no longer at this message.',
        ),
    h(Failed, { error: preview.error ?? error }),
  );
}
