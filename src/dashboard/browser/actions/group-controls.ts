import { type ComponentChildren, h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { GroupLimitUse, KeyLimit } from '../../../client/admin/group-controls-types.ts';
import type { Actions } from '../../api/actions.ts';
import type { GroupPage } from '../../api/groups.ts';
import { ATTEMPTS, CONCURRENCY, DELAYS, type FieldReader, PAUSE, RATE } from '../../texts/control-fields.ts';
import { delaysText, rateText } from '../../texts/control-texts.ts';
import { Dialog, Failed, useAction } from '../dialog.ts';
import { Name } from '../elements.ts';
import type { Notice } from '../view.ts';

type ControlAction =
  'setGroupSettings' | 'pauseGroup' | 'resumeGroup' | 'limitGroup' | 'setFairness' | 'setKeyControls';

export interface ControlDialogProps {
  readonly page: GroupPage;
  readonly onClose: () => void;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
}

/** The words for what is controlled, and for what it gets. */
const wordsOf = ({ pop }: GroupPage): readonly [whole: string, item: string] =>
  pop === null ? ['group', 'message'] : ['queue', 'job'];

export function PauseDialog(props: ControlDialogProps): JSX.Element {
  const { group } = props.page;
  const [whole, item] = wordsOf(props.page);
  const time = useField('', PAUSE);
  const request = time.value === null ? null : { group, ...(time.value !== undefined && { forMs: time.value }) };
  return h(
    ControlDialog<'pauseGroup'>,
    { ...props, verb: 'Pause', button: `Pause ${whole}`, action: 'pauseGroup', request },
    h(
      'p',
      null,
      `No further ${item} is handed out. Running handlers finish, and no attempt is counted. Retention continues.`,
    ),
    time.input('For how long; empty: until it is resumed'),
  );
}

export function ResumeDialog(props: ControlDialogProps): JSX.Element {
  const [whole] = wordsOf(props.page);
  return h(
    ControlDialog<'resumeGroup'>,
    {
      ...props,
      verb: 'Resume',
      button: `Resume ${whole}`,
      action: 'resumeGroup',
      request: { group: props.page.group },
    },
    h('p', null, `The ${whole} works off its backlog, as fast as its handlers and limits allow.`),
  );
}

const ORDERS = [
  [undefined, 'As the application chooses'],
  ['queue', 'One at a time in each queue of the topic'],
  ['key', 'One at a time for each ordering key'],
] as const;

export function SettingsDialog(props: ControlDialogProps): JSX.Element {
  const { group, controls } = props.page;
  const before = controls?.settings ?? {};
  const attempts = useField(String(before.maxAttempts ?? ''), ATTEMPTS);
  const delays = useField(delaysText(before.retryDelaysMs ?? []), DELAYS);
  const [order, setOrder] = useState(before.order);
  const request =
    attempts.value === null || delays.value === null
      ? null
      : {
          group,
          settings: {
            ...(attempts.value !== undefined && { maxAttempts: attempts.value }),
            ...(delays.value !== undefined && { retryDelaysMs: delays.value }),
            ...(order !== undefined && { order }),
          },
        };
  return h(
    ControlDialog<'setGroupSettings'>,
    { ...props, verb: 'Settings of', button: 'Save settings', action: 'setGroupSettings', request },
    h(
      'p',
      null,
      'Settings replace the options in the application, also while it runs. Where a field is empty, its options apply.',
    ),
    attempts.input(`Attempts at a ${wordsOf(props.page)[1]} before it is a dead letter`),
    delays.input('Delays before the retries; the last one repeats'),
    h(
      'label',
      null,
      'Order',
      h(
        'select',
        {
          value: order ?? '',
          onChange: (event: Event) => setOrder(ORDERS[(event.target as HTMLSelectElement).selectedIndex]?.[0]),
        },
        ORDERS.map(([value = '', title]) => h('option', { key: value, value }, title)),
      ),
    ),
  );
}

export function LimitDialog(props: ControlDialogProps): JSX.Element {
  const { topic, before, choice } = useTopic(props.page, (limit) => own.set(limit));
  const own = useAmounts(before);
  // Fairness that came with the earlier limit would end with it.
  const fairness = before.fair === true &&
    before.keepsFairness !== true && { fair: true, ...(before.perKey && { perKey: before.perKey }) };
  const limit = { ...own.value, ...fairness };
  const request =
    own.value === null ? null : { group: props.page.group, topic, ...(Object.keys(limit).length > 0 && { limit }) };
  return h(
    ControlDialog<'limitGroup'>,
    {
      ...props,
      verb: 'Limit',
      button: own.value === undefined ? 'Save without a limit' : 'Save limit',
      action: 'limitGroup',
      request,
    },
    h('p', null, "The limit is for all workers and RocketMQ's clients of the group together. Fairness stays as it is."),
    choice,
    own.rate.input('Deliveries, like 100/s; empty: any number'),
    own.concurrency.input('Jobs running at once; empty: any number'),
  );
}

export function FairnessDialog(props: ControlDialogProps): JSX.Element {
  const { topic, before, choice } = useTopic(props.page, (limit) => perKey.set(limit.perKey));
  const perKey = useAmounts(before.perKey);
  const [isFair, setFair] = useState(true);
  const fairness = isFair && { messages: 0, concurrency: 0, ...perKey.value };
  const request = isFair && perKey.value === null ? null : { group: props.page.group, topic, fairness };
  return h(
    ControlDialog<'setFairness'>,
    {
      ...props,
      verb: 'Fairness of',
      button: isFair ? 'Save fairness' : 'Switch fairness off',
      action: 'setFairness',
      request,
    },
    h(
      'p',
      null,
      "It also applies to the jobs that already wait. The group's own rate and concurrency stay as they are.",
    ),
    choice,
    h(
      'label',
      { class: 'check' },
      h('input', { type: 'checkbox', checked: isFair, onChange: () => setFair(!isFair) }),
      'Ordering keys take turns',
    ),
    !isFair && before.keys !== undefined ? h('p', null, 'This also ends the limits and pauses of single keys.') : null,
    isFair ? perKey.rate.input('Rate of each key, like 100/m; empty: any') : null,
    isFair ? perKey.concurrency.input('Jobs of each key at once; empty: any number') : null,
  );
}

/** In the limit of one key: the common limit does not apply to it. */
const NONE = 'none';

function orNone<T>({ read, forms }: FieldReader<T>, none: T): FieldReader<T> {
  return { read: (text) => (text.trim().toLowerCase() === NONE ? none : read(text)), forms: `${forms}; or ${NONE}` };
}

/** @param orderingKey the one with which the dialog begins, in `topic` */
export function KeyDialog(
  props: ControlDialogProps & { readonly topic: string; readonly orderingKey: string },
): JSX.Element {
  const { page, topic } = props;
  const keys = page.controls?.limits.find((limit) => limit.topic === topic)?.keys ?? [];
  const [typedKey, setKey] = useState(props.orderingKey);
  // Blanks around a key are a slip, unless the page lists a key that has them.
  const isListed = typedKey === props.orderingKey || keys.some((key) => key.orderingKey === typedKey);
  const orderingKey = isListed ? typedKey : typedKey.trim();
  const before = keys.find((key) => key.orderingKey === orderingKey);
  const onInput = (event: Event): void => setKey((event.currentTarget as HTMLInputElement).value);

  // Each field shows what the named key has now, until the user changes it.
  const ownRate = before?.messages === 0 ? NONE : rateText(before ?? {});
  const ownConcurrency = before?.concurrency === 0 ? NONE : String(before?.concurrency ?? '');
  const rate = useField(ownRate, orNone<KeyLimit>(RATE, { messages: 0 }), true);
  const concurrency = useField(ownConcurrency, orNone(CONCURRENCY, 0), true);
  const [chosenPause, setPaused] = useState<boolean>();
  const isPaused = chosenPause ?? before?.isPaused ?? false;

  const amounts = { ...rate.value, ...(typeof concurrency.value === 'number' && { concurrency: concurrency.value }) };
  const isValid = orderingKey !== '' && rate.value !== null && concurrency.value !== null;
  const request = isValid ? { group: page.group, topic, orderingKey, ...amounts, isPaused } : null;
  return h(
    ControlDialog<'setKeyControls'>,
    { ...props, verb: 'One key of', button: 'Save key', action: 'setKeyControls', request },
    h('p', null, 'This concerns only one ordering key in ', h(Name, { text: topic }), '. Running handlers finish.'),
    h(
      'label',
      { class: 'field' },
      'Ordering key',
      h('input', { value: typedKey, autocomplete: 'off', spellcheck: false, onInput }),
    ),
    rate.input(`Its rate, like 100/m, or ${NONE}; empty: as for all keys`),
    concurrency.input(`Its jobs at once, or ${NONE}; empty: as for all keys`),
    h(
      'label',
      { class: 'check' },
      h('input', { type: 'checkbox', checked: isPaused, onChange: () => setPaused(!isPaused) }),
      'Paused',
    ),
  );
}

/** One of a group's topics, its present limit, and the field that chooses it. */
interface ChosenTopic {
  readonly topic: string;
  readonly before: Partial<GroupLimitUse>;
  readonly choice: JSX.Element;
}

function useTopic(
  { controls, topics: read, remedy }: GroupPage,
  onChosen: (limit: ChosenTopic['before']) => void,
): ChosenTopic {
  const limitOf = (name: string): ChosenTopic['before'] => controls?.limits.find((each) => each.topic === name) ?? {};
  const topics = [...new Set([...(controls?.limits ?? []).map((limit) => limit.topic), ...read])];
  const [topic, setTopic] = useState(remedy?.topic || (topics[0] ?? ''));
  const onChange = (event: Event): void => {
    const chosen = (event.currentTarget as HTMLSelectElement).value;
    setTopic(chosen);
    onChosen(limitOf(chosen));
  };
  const options = topics.map((name) => h('option', { key: name, value: name }, name));
  return {
    topic,
    before: limitOf(topic),
    choice: h('label', { class: 'field' }, 'Topic', h('select', { value: topic, onChange }, options)),
  };
}

/** The fields for a rate and a concurrency. */
interface AmountFields {
  /** undefined: both are empty. null: one cannot be read. */
  readonly value: KeyLimit | null | undefined;
  readonly set: (limit?: KeyLimit) => void;
  readonly rate: TextField<KeyLimit>;
  readonly concurrency: TextField<number>;
}

function useAmounts(initial: KeyLimit = {}): AmountFields {
  const rate = useField(rateText(initial), RATE);
  const concurrency = useField(String(initial.concurrency ?? ''), CONCURRENCY);
  const set = (limit: KeyLimit = {}): void => {
    rate.set(rateText(limit));
    concurrency.set(String(limit.concurrency ?? ''));
  };
  if (rate.value === null || concurrency.value === null) return { value: null, set, rate, concurrency };
  return {
    value: concurrency.value === undefined ? rate.value : { ...rate.value, concurrency: concurrency.value },
    set,
    rate,
    concurrency,
  };
}

interface FrameProps<A extends ControlAction> extends ControlDialogProps {
  readonly verb: string;
  readonly button: string;
  readonly action: A;
  /** null: a field cannot be read. */
  readonly request: Actions[A]['request'] | null;
  readonly children?: ComponentChildren;
}

function ControlDialog<A extends ControlAction>(props: FrameProps<A>): JSX.Element {
  const { page, verb, button, action, request, onClose, refresh, notify, children } = props;
  const { isRunning, error, run } = useAction();
  const submit = (): void => {
    if (request === null) return;
    run(action, request, ({ message }) => {
      notify({ text: message, severity: 'good' });
      refresh();
      onClose();
    });
  };
  return h(
    Dialog,
    {
      title: [`${verb} `, h(Name, { text: page.group })],
      onClose,
      buttons: h(
        'button',
        { type: 'button', class: 'main', disabled: request === null || isRunning, onClick: submit },
        button,
      ),
    },
    children,
    h(Failed, { error }),
  );
}

/** A text field that may be empty. */
interface TextField<T> {
  /** undefined: it is empty. null: it cannot be read. */
  readonly value: T | null | undefined;
  readonly set: (text: string) => void;
  readonly input: (label: string) => JSX.Element;
}

/** @param follows the field shows each new `initial`, until the user types */
function useField<T>(initial: string, { read, forms }: FieldReader<T>, follows = false): TextField<T> {
  const [text = initial, set] = useState(follows ? undefined : initial);
  const value = text.trim() === '' ? undefined : read(text);
  const onInput = (event: Event): void => set((event.currentTarget as HTMLInputElement).value);
  const input = (label: string): JSX.Element =>
    h(
      'label',
      { class: 'field' },
      label,
      h('input', {
        value: text,
        maxLength: 400,
        autocomplete: 'off',
        spellcheck: false,
        'aria-invalid': value === null,
        onInput,
      }),
      value === null ? h('small', null, `Use ${forms}.`) : null,
    );
  return { value, set, input };
}
