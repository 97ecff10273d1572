/**
 * An action of the dashboard does exactly what its dialog showed.
 *
 * Each seed draws a state, an action with its filter, a change between the dialog and the press of its button, and an
 * incident (scene.ts). The cases know what they have sent, and read what the brokers did with a client of their own.
 * Only operator.ts calls the dashboard.
 */

import { test } from 'vitest';
import { seedsFrom, seedsOr } from '../../../tools/seeds/chosen.ts';
import { resetHangingStream, skipHangingMessage } from './hanging.ts';
import { actOnList } from './lists.ts';
import { moveGroup, skipOneMessage } from './moves.ts';
import { type Case, play } from './scene.ts';
import { deleteTopic, storeMessage } from './topics.ts';

/** Consecutive seeds take these in turn, so that a few seeds meet them all. */
const CASES: readonly Case[] = [
  actOnList,
  moveGroup,
  actOnList,
  deleteTopic,
  actOnList,
  moveGroup,
  storeMessage,
  actOnList,
  moveGroup,
  actOnList,
  skipOneMessage,
  skipHangingMessage,
  resetHangingStream,
];

test.each(seedsOr(seedsFrom(1, 26)))('an action does what its dialog showed, seed %i', (seed) =>
  play(seed, CASES[seed % CASES.length] as Case),
);
