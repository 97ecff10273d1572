/** The lists of topics and of consumer groups that mqadmin imports. */
import { isRefusal, RemotingError, type ResponseCode, refusalOf } from '../codes.ts';
import type { Answer } from '../connection.ts';
import { Fields } from '../fields.ts';
import type { RemotingRequest } from '../request.ts';

/** mqadmin waits 5 s for a whole list, so its entries must share the writes of the log. */
const ENTRIES_AT_ONCE = 64;
const MAX_NAMED = 8;
const MAX_NAME_CHARACTERS = 255;

/** @returns the entries by name. Of several with one name, the last counts */
export function listIn({ body }: RemotingRequest, listField: string, nameField: string): Map<string, Fields> {
  const entries = Fields.ofJson(body).objects(listField);
  return new Map(entries.map((entry) => [entry.text(nameField), entry]));
}

/** Tries all entries, also after one was refused. @throws RemotingError that names the refused ones */
export async function applyAll(
  entries: ReadonlyMap<string, Fields>,
  apply: (entry: Fields, name: string) => Promise<unknown>,
): Promise<Answer> {
  const refused: { readonly code: ResponseCode; readonly text: string }[] = [];
  const left = entries.entries();
  const work = async (): Promise<void> => {
    for (const [name, entry] of left)
      await apply(entry, name).catch((error: unknown) => {
        if (!isRefusal(error)) throw error;
        const { code, remark } = refusalOf(error);
        refused.push({ code, text: `${JSON.stringify(name.slice(0, MAX_NAME_CHARACTERS))}: ${remark}` });
      });
  };
  await Promise.all(Array.from({ length: ENTRIES_AT_ONCE }, work));
  const [first] = refused;
  if (first === undefined) return {};
  // mqadmin stops at an error, and leaves out the remaining broker groups.
  const summary = `${refused.length} of ${entries.size} entries were refused. Correct or remove them, and repeat the command for the whole list`;
  throw new RemotingError(first.code, [summary, ...refused.slice(0, MAX_NAMED).map(({ text }) => text)].join('\n'));
}
