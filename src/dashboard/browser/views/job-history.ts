import { h, type JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { EventRow } from '../../../protocol/operations/job-events.ts';
import type { ShownHistory } from '../../api/messages.ts';
import { formatCount, formatTime, visibleLines } from '../../texts/format.ts';
import { eventDetails, eventHeadline, INCOMPLETE_HISTORY } from '../../texts/history-texts.ts';
import { Preformatted } from '../content.ts';
import { Name, Panel, type Severity, Time } from '../elements.ts';
import { useTimeFormat } from '../settings.ts';

/** Earlier events wait behind a button, so that the job's body stays in reach. */
const SHOWN_EVENTS = 20;

export const SEVERITIES: { readonly [Type in EventRow['type']]?: Severity } = {
  finished: 'good',
  failed: 'warning',
  lost: 'warning',
  deadLetter: 'bad',
};

/** What has happened to a job, oldest first. */
export function Timeline({ history: { events, isComplete } }: { readonly history: ShownHistory }): JSX.Element {
  // It stays while new events come, so that a refresh hides nothing that the user is reading.
  const [firstShown, setFirstShown] = useState(events.length - SHOWN_EVENTS);
  const hidden = Math.max(0, Math.min(firstShown, events.length - SHOWN_EVENTS));
  const zone = useTimeFormat().isUtc ? 'UTC' : 'local';

  return h(
    Panel,
    { title: 'History', tools: h('span', { class: 'secondary' }, `${zone} time`) },
    hidden === 0 && !isComplete && h('p', { class: 'more' }, INCOMPLETE_HISTORY),
    hidden > 0 &&
      h(
        'p',
        { class: 'more' },
        h(
          'button',
          { type: 'button', class: 'small', onClick: () => setFirstShown(0) },
          `Show all ${formatCount(events.length)} events`,
        ),
      ),
    h(
      'ol',
      { class: 'timeline' },
      events.slice(hidden).map((event, at) => h(Step, { key: hidden + at, event })),
    ),
  );
}

function Step({ event }: { readonly event: EventRow }): JSX.Element {
  const { type, timeMs, text } = event;
  return h(
    'li',
    { class: type === 'log' ? 'line' : SEVERITIES[type] },
    h(Time, { ms: timeMs }),
    type === 'log' ? h('div', null, h(Lines, { text: text ?? '' })) : h(Happening, { event }),
  );
}

function Happening({ event }: { readonly event: EventRow }): JSX.Element {
  const { reason, stack } = event;
  const { isUtc, nowMs } = useTimeFormat();
  const headline = eventHeadline(event);
  const details = eventDetails(event, (ms) => formatTime(ms, isUtc, nowMs));

  return h(
    'div',
    null,
    h('p', null, h('strong', null, headline), ' ', h('span', { class: 'secondary' }, h(Name, { text: details }))),
    reason !== undefined && h(Lines, { text: reason }),
    stack !== undefined &&
      h('details', null, h('summary', null, 'Stack'), h(Preformatted, { title: `Stack: ${headline}`, text: stack })),
  );
}

function Lines({ text }: { readonly text: string }): JSX.Element {
  return h('pre', { dir: 'auto' }, visibleLines(text));
}
