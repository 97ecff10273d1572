import type { FailedGroup } from '../api/actions.ts';

/** The broker group has answered, and refused the user. */
export const isDenial = ({ code }: Pick<FailedGroup, 'code'>): boolean => code === 'NO_PERMISSION';

/** Why the parts of these broker groups are missing; empty if there are none. */
export function missedText(failed: readonly FailedGroup[]): string {
  const silent = [...new Set(failed.filter((group) => !isDenial(group)).map(({ brokerName }) => brokerName))];
  const denials = [...new Set(failed.filter(isDenial).map(({ message }) => message))];
  return [
    ...denials.map((message) => `A permission is missing: ${message}.`),
    ...(silent.length === 0 ? [] : [`No answer from ${silent.join(', ')}.`]),
  ].join(' ');
}

export const UNASKED_GROUPS =
  'Further groups may read this topic. Not all were asked yet, and only the 2,000 with the largest lag will be.';
