/** As in bulk.ts, a replay counts its dead letters in steps, and sends them in pieces. Both go oldest first. */
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Actions, DeadLetterChoice, RefusedDeadLetter } from '../../api/actions.ts';
import type { RequestError } from '../connection.ts';
import { useAction, usePreview } from '../dialog.ts';
import { MAX_ROWS, PIECE } from './bulk.ts';

export type Plan = Actions['previewReplay']['answer'];

interface Counting {
  /** null until the last step has answered. */
  readonly plan: Plan | null;
  readonly error: RequestError | null;
}

/** @param request null: there is nothing to count */
export function usePlan(request: Actions['previewReplay']['request'] | null): Counting {
  const key = JSON.stringify(request);
  const [earlier, setEarlier] = useState<{ readonly key: string; readonly plan: Plan } | null>(null);
  const before = earlier?.key === key ? earlier.plan : null;
  const from = before?.next ? { cursor: before.next } : {};
  const { answer, error } = usePreview('previewReplay', request && { ...request, ...from });

  const plan = answer === null || before === null ? answer : joined(before, answer);
  const goesOn = plan !== null && plan.next !== null && plan.count + plan.refused.length < MAX_ROWS;
  useEffect(() => {
    if (goesOn) setEarlier({ key, plan });
  }, [answer]);
  return { plan: goesOn ? null : plan, error };
}

function joined(before: Plan, step: Plan): Plan {
  const topics = new Map(before.topics.map((each) => [each.topic, each]));
  for (const each of step.topics)
    topics.set(each.topic, { ...each, count: each.count + (topics.get(each.topic)?.count ?? 0) });
  return {
    count: before.count + step.count,
    again: before.again + step.again,
    letters: [...before.letters, ...step.letters],
    refused: [...before.refused, ...step.refused],
    topics: [...topics.values()],
    next: step.next,
  };
}

export interface Progress {
  readonly replayed: number;
  readonly refused: readonly RefusedDeadLetter[];
  readonly held: readonly string[];
  /** The letters that are still to be sent. */
  readonly rest: readonly DeadLetterChoice[];
}

interface Sending {
  /** null before the start. */
  readonly progress: Progress | null;
  readonly error: RequestError | null;
  /** After an error, it goes on where it was. */
  readonly start: () => void;
}

/** It stops when the dialog is closed, or the server cannot tell which letters the next piece would overtake. */
export function usePieces(request: Actions['replay']['request'], onEnd: (end: Progress) => void): Sending {
  const { error, run } = useAction();
  const [progress, setProgress] = useState<Progress | null>(null);
  const isOpen = useRef(true);
  useEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );

  const send = (before: Progress): void => {
    // The pieces are equal in size, because a single letter is retried even if its key names a newer job.
    const size = Math.ceil(before.rest.length / Math.ceil(before.rest.length / PIECE));
    setProgress(before);
    const piece = { letters: before.rest.slice(0, size), ...(before.held.length > 0 && { held: before.held }) };
    run('replay', { ...request, ...piece }, ({ replayed, refused, held = [], isInterrupted = false }) => {
      const after = {
        replayed: before.replayed + replayed.length,
        refused: [...before.refused, ...refused],
        held,
        rest: before.rest.slice(size),
      };
      const goesOn = after.rest.length > 0 && isOpen.current && !isInterrupted;
      if (goesOn) send(after);
      else onEnd(after);
    });
  };
  return {
    progress,
    error,
    start: () => send(progress ?? { replayed: 0, refused: [], held: [], rest: request.letters }),
  };
}
