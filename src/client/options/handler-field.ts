import { isGeneratorFunction } from 'node:util/types';
import { LedgerError } from '../../protocol/errors.ts';
import { callable, type Field } from './field.ts';

const FUNCTION = callable();

/** A function that works on messages. A call of a generator runs none of its code, so its messages would be lost. */
export const HANDLER: Field = {
  ...FUNCTION,
  read(value, name) {
    if (!isGeneratorFunction(value)) return FUNCTION.read(value, name);
    throw new LedgerError('BAD_REQUEST', `${name} is a generator, whose code would never run: remove its *`);
  },
};
